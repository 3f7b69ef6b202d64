/**
 * Returns a bash command that closes the inherited file descriptors numbered `from` and higher. Run it before `exec`.
 *
 * Native libraries can leak descriptors to child processes, as the ZooKeeper client does with its sockets. If the client closes a socket
 * that a child still has open, libuv receives events for it forever and attributes them to the next descriptor with the same number.
 */
export function closeInheritedFds(from: number): string {
  return `for fd in /proc/$$/fd/*; do fd=\${fd##*/}; ((fd < ${from})) || eval "exec $fd>&-"; done`;
}
