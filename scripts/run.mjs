import { spawn } from 'node:child_process';
import fs from 'node:fs'; // a named import of `globSync` would keep an old Node.js from reaching the message about its version
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The repository's folder. All commands run there. */
export const root = dirname(dirname(fileURLToPath(import.meta.url)));

/** The folder for the scripts' own files that must outlive the root's node_modules. Git ignores it. */
export const generated = join(root, '.generated');

/** Returns the path of a file in node_modules. */
export const tool = (path) => join(root, 'node_modules', path);

/** Returns the sorted paths that match these glob patterns, relative to the repository and with forward slashes. */
export function filesMatching(patterns) {
  const paths = fs.globSync(patterns, { cwd: root, exclude: ['**/node_modules'] });
  return paths.map((path) => path.replaceAll('\\', '/')).sort();
}

export const node = (...args) => run(process.execPath, args);

// Runs npm, through a shell on Windows, where npm is a .cmd file. Redirects npm's output to stderr, because this script may run during `npm
// pack`, whose stdout must contain only the tarball's name.
export function npm(...args) {
  const shell = process.platform === 'win32';
  const quoted = args.map((arg) => (shell && arg.includes(' ') ? `"${arg}"` : arg));
  return run('npm', quoted, { shell, stdio: ['inherit', process.stderr, 'inherit'] });
}

let signalled;

/**
 * Runs a command on this terminal and resolves with its exit code. Forwards termination signals to the command. After such a signal, later
 * calls resolve without starting their command.
 */
export function run(command, args, options = {}) {
  if (signalled) return Promise.resolve(exitCode(null, signalled));
  return new Promise((resolve) => {
    const child = spawn(command, args, { cwd: root, stdio: 'inherit', ...options });
    const stopListening = onSignal((signal) => {
      signalled = signal;
      // Forward the signal, except for Ctrl-C in a terminal, which the terminal has already sent to the child.
      if (signal !== 'SIGINT' || !process.stdin.isTTY) child.kill(signal);
    });
    const finish = (code) => {
      stopListening();
      resolve(code);
    };
    child.on('error', (error) => {
      console.error(`Could not run ${command}: ${error.message}`);
      finish(127);
    });
    child.on('close', (code, signal) => finish(exitCode(code, signal)));
  });
}

const numbers = { SIGHUP: 1, SIGINT: 2, SIGKILL: 9, SIGTERM: 15 };

const exitCode = (code, signal) => code ?? 128 + (numbers[signal] ?? 0);

function onSignal(listener) {
  const signals = ['SIGHUP', 'SIGINT', 'SIGTERM'];
  for (const signal of signals) process.on(signal, listener);
  const watch = process.env.npm_lifecycle_event && watchParent(() => listener('SIGTERM'));
  return () => {
    for (const signal of signals) process.off(signal, listener);
    clearInterval(watch);
  };
}

/**
 * Calls `onGone` when the parent process exits. This detects that npm was terminated: npm sends signals only to the shell that started this
 * process, and that shell exits without forwarding them.
 */
function watchParent(onGone) {
  const parent = process.ppid;
  const watch = setInterval(() => {
    if (process.ppid === parent) return;
    clearInterval(watch);
    onGone();
  }, 250);
  return watch;
}
