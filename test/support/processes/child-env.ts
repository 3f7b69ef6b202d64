/**
 * The environment for a process that stays on this machine, without what is only meant for ours. To read further certificates would be half
 * of the time that Node.js needs to start.
 */
export function childEnv(more: NodeJS.ProcessEnv = {}): NodeJS.ProcessEnv {
  const { NODE_OPTIONS: _, NODE_EXTRA_CA_CERTS: __, ...others } = process.env;
  return { ...others, ...more };
}
