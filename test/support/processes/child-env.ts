/**
 * Returns this process's environment for a child process, without NODE_OPTIONS and NODE_EXTRA_CA_CERTS. The child only connects locally and
 * needs no extra CA certificates, whose loading would account for half of its startup time.
 */
export function childEnv(more: NodeJS.ProcessEnv = {}): NodeJS.ProcessEnv {
  const { NODE_OPTIONS: _, NODE_EXTRA_CA_CERTS: __, ...others } = process.env;
  return { ...others, ...more };
}
