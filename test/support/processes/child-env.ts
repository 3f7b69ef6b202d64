/**
 * Returns the environment for a child process that only connects locally, without the variables meant for the test process. Loading extra
 * CA certificates would account for half of Node.js's startup time.
 */
export function childEnv(more: NodeJS.ProcessEnv = {}): NodeJS.ProcessEnv {
  const { NODE_OPTIONS: _, NODE_EXTRA_CA_CERTS: __, ...others } = process.env;
  return { ...others, ...more };
}
