import { setTimeout as sleep } from 'node:timers/promises';
import { until } from './until';
import { startZooKeeper } from './zookeeper';

test('a writer waits for a server that stands still, and knows whether it has written', async () => {
  const server = await startZooKeeper();
  const writer = server.writer();
  const zxid = async (): Promise<number> => Number(/^Zxid: (\w+)/m.exec(await server.fourLetter('srvr'))![1]);
  try {
    await until('a write', () => writer.write());
    const before = await zxid();
    server.pause();
    const late = writer.write();
    expect(await Promise.race([late, sleep(300, 'waits')])).toBe('waits');
    server.resume();
    await late;
    await until('another write', () => writer.write());
    expect(await zxid()).toBeGreaterThan(before);
    await server.kill();
    expect([await writer.write(), await writer.write()]).toEqual([false, false]);
  } finally {
    writer.close();
    await server.stop();
  }
});
