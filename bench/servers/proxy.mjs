import { fork } from 'node:child_process';
import { Workers } from '../worker-pool.mjs';

/**
 * Starts a TCP proxy that adds `ms` to each round trip to a local server. Calibrates the delay, because forwarding takes time too.
 *
 * @param measure - resolves to the round-trip time to a URL, in ms
 * @returns the URL of the proxy, and the measured round-trip times with and without the proxy
 */
export async function startProxy(serverUrl, ms, measure) {
  const url = new URL(serverUrl);
  const target = url.port;
  const proxy = new Workers('proxy', 1, () => fork(new URL('proxy-process.mjs', import.meta.url), [target]));
  const measureWith = async (delayMs) => {
    [url.port] = await proxy.call('delay', { delayMs });
    return measure(url.href);
  };
  const direct = await measure(serverUrl);
  const overhead = (await measureWith(ms)) - direct - ms;
  const delayed = await measureWith(Math.max(ms / 2, ms - overhead));
  return { url: url.href, direct, delayed, stop: () => proxy.stop() };
}
