// A worker process for one contender: `node worker.mjs <system> <library> <url> <ttl> [<strategy>]`.
// Runs the tasks of tasks.mjs that worker-pool.mjs sends.
import * as tasks from './tasks.mjs';

const [system, library, url, ttl, strategy] = process.argv.slice(2);
const { connect, commands } = await import(`./contenders/${system}/connection.mjs`);
const { create } = await import(`./contenders/${system}/${library}.mjs`);
const byRetryDelay = new Map();

/** Returns at least `count` cached instances of the library for this retry delay. Calls `connect` for each new instance. */
async function instancesWith(retryDelay, count = 1) {
  const instances = byRetryDelay.get(retryDelay) ?? [];
  byRetryDelay.set(retryDelay, instances);

  const options = { ttl: Number(ttl), retryDelay, strategy };
  while (instances.length < count) instances.push(await create(await connect(url), options));
  return instances;
}

process.on('message', async ({ task, params }) => {
  try {
    const instances = await instancesWith(params.retryDelay, params.instances);
    const before = { ...commands };
    const result = await tasks[task](params.instances ? instances : instances[0], params);
    process.send({ result: { ...result, commands: difference(commands, before) } });
  } catch (error) {
    process.send({ error: String(error?.stack ?? error) });
  }
});
process.on('disconnect', () => process.exit());
process.send({ result: 'ready' });

function difference(after, before) {
  return Object.fromEntries(Object.entries(after).map(([name, count]) => [name, count - (before[name] ?? 0)]));
}
