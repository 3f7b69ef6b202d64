import { execFileSync, spawn } from 'node:child_process';
import { chownSync, mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const signals = { SIGHUP: 1, SIGINT: 2, SIGTERM: 15 };
for (const [signal, number] of Object.entries(signals)) process.once(signal, () => process.exit(128 + number));

/**
 * Starts a server in a temporary folder. The server is terminated by `stop`, or when this process exits.
 *
 * @param server.command - returns the program and its arguments for `port` and `folder`. Can call `prepare` to run a setup program
 * @param server.ready - matches the output that shows that the server is ready
 * @param server.missing - the error message if the program is not installed
 * @param server.unprivilegedUser - the user to run the server as if this process is root, because the server refuses to run as root
 * @param server.stopSignal - a signal that terminates the server immediately
 */
export async function startServer({ command, ready, missing, unprivilegedUser, stopSignal = 'SIGKILL' }) {
  const user = unprivilegedUser && process.getuid?.() === 0 ? userCalled(unprivilegedUser, missing) : {};
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-bench-'));
  if (user.uid) chownSync(folder, user.uid, user.gid);
  const options = { cwd: folder, env: { ...process.env, PATH: `${process.env.PATH}:/usr/sbin` }, ...user };
  const prepare = (program, args) =>
    orMissing(missing, () => execFileSync(program, args, { stdio: 'pipe', ...options }));
  let server;
  const stop = () => {
    server?.kill(stopSignal);
    rmSync(folder, { recursive: true, force: true, maxRetries: 10 }); // retries, because the server may still be writing files
  };
  process.once('exit', stop);
  const port = await freePort();
  const [program, ...args] = command({ port, folder, prepare });
  server = spawn(program, args, { stdio: ['ignore', 'pipe', 'pipe'], ...options });
  let said = '';
  await new Promise((resolve, reject) => {
    const hear = (text) => {
      said += text;
      if (ready.test(said)) resolve();
    };
    server.stdout.on('data', hear);
    server.stderr.on('data', hear);
    server.on('error', () => reject(new Error(missing)));
    server.on('exit', (code) => reject(new Error(`${program} ended with code ${code}.\n${said.trimEnd()}`)));
  });
  for (const output of [server.stdout, server.stderr]) output.removeAllListeners('data').resume();
  return { port, stop };
}

function userCalled(name, missing) {
  const id = (option) => Number(execFileSync('id', [option, name], { stdio: 'pipe' }));
  try {
    return { uid: id('-u'), gid: id('-g') };
  } catch {
    throw new Error(missing); // a missing user account means that the server's package is not installed
  }
}

function orMissing(missing, run) {
  try {
    return run();
  } catch (error) {
    throw error.code === 'ENOENT' ? new Error(missing) : error;
  }
}

function freePort() {
  return new Promise((resolve, reject) => {
    const probe = createServer().on('error', reject);
    probe.listen(0, '127.0.0.1', () => {
      const { port } = probe.address();
      probe.close(() => resolve(port));
    });
  });
}
