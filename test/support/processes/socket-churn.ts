import { once } from 'node:events';
import { createServer, get } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

/** The timeout after which a request counts as unanswered, in ms. Replies normally arrive almost at once. */
const REQUEST_TIMEOUT = 8_000;

/** Opens and closes many sockets for `ms` milliseconds. Resolves with the numbers of answered and unanswered HTTP requests. */
export async function churnSockets(ms: number): Promise<{ readonly answered: number; readonly unanswered: number }> {
  const server = createServer((_, response) => {
    response.write('begun');
    setTimeout(() => response.end(' and done'), 5);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const counts = { answered: 0, unanswered: 0 };
  const ask = async (): Promise<void> => {
    const request = get({ port, host: '127.0.0.1', agent: false, timeout: REQUEST_TIMEOUT });
    request.on('timeout', () => request.destroy(new Error('deaf')));
    try {
      const [response] = await once(request, 'response');
      let body = '';
      for await (const chunk of response) body += String(chunk);
      if (body !== 'begun and done') throw new Error(body);
      counts.answered++;
    } catch {
      counts.unanswered++;
    }
  };
  const end = performance.now() + ms;
  const work = async (pause: number): Promise<void> => {
    while (performance.now() < end) {
      await ask();
      if (pause > 0) await sleep(pause);
    }
  };
  await Promise.all(Array.from({ length: 16 }, (_, i) => work(i % 5)));
  server.close();
  return counts;
}
