import { fork } from 'node:child_process';
import { now } from '../clock.mjs';
import { number } from '../report.mjs';
import { median } from '../statistics.mjs';
import { Workers } from '../worker-pool.mjs';

/**
 * Starts a TCP proxy that adds `ms` to each round trip to a local server. Calibrates the delay, because forwarding takes time too.
 *
 * @param connect - connects to a URL, and returns the functions `ping` and `close`
 * @returns the URL of the proxy, and a description of the measured round-trip times with and without the proxy
 */
export async function startProxy(serverUrl, ms, connect) {
  const measure = (address) => roundTripTime(connect(address));
  const url = new URL(serverUrl);
  const proxy = proxyTo(url.port);
  const measureWith = async (delayMs) => {
    [url.port] = await proxy.call('delay', { delayMs });
    return measure(url.href);
  };
  const direct = await measure(serverUrl);
  const overhead = (await measureWith(ms)) - direct - ms;
  const delayed = await measureWith(Math.max(ms / 2, ms - overhead));
  const times = `${number(direct)} ms on loopback, ${number(delayed)} ms through the proxy`;
  return { url: url.href, times, stop: () => proxy.stop() };
}

/** Works like `startProxy` for a delay that is long enough to need no calibration. @param address - a URL, or `host:port` */
export async function startUncalibratedProxy(address, ms) {
  const portPattern = /(?<=:)\d+(?=[/?]|$)/;
  const [serverPort] = portPattern.exec(address) ?? [];
  if (!serverPort) throw new Error('Expected the address of a local server with a port. Add the port to --url.');

  const proxy = proxyTo(serverPort);
  const [port] = await proxy.call('delay', { delayMs: ms });
  return { url: address.replace(portPattern, port), stop: () => proxy.stop() };
}

function proxyTo(port) {
  return new Workers('proxy', 1, () => fork(new URL('proxy-process.mjs', import.meta.url), [port]));
}

async function roundTripTime({ ping, close }) {
  const times = [];
  for (let i = 0; i < 2_000; i++) {
    const started = now();
    await ping();
    times.push(now() - started);
  }
  await close();
  return median(times);
}
