import { once } from 'node:events';
import { Redis } from 'ioredis';

/** The number of commands that ioredis has sent, by name. `INFO commandstats` is unsuitable: it includes the calls inside scripts. */
export const commands = {};

const { sendCommand } = Redis.prototype;

Redis.prototype.sendCommand = function (command, ...rest) {
  commands[command.name] = (commands[command.name] ?? 0) + 1;
  return sendCommand.call(this, command, ...rest);
};

/** Creates a client, and waits until it is connected. */
export async function connect(url) {
  const redis = new Redis(url);
  await once(redis, 'ready');
  return redis;
}
