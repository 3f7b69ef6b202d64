/** Each name is a file in this folder that exports `create(redis, { ttl, retryDelay })`, which returns `{ run(key, section) }`. */
export const rivals = ['redlock', 'redis-semaphore', 'verrou', 'redlock-universal'];

/** Returns nestlock, and each rival twice: with its default retry delay, and with the delay at which it is fastest (both in ms). */
export async function allContenders() {
  const modules = await Promise.all(rivals.map((library) => import(`./${library}.mjs`)));
  const settingsOf = ({ retryDelays }, i) =>
    Object.entries(retryDelays).map(([setting, retryDelay]) => ({ library: rivals[i], setting, retryDelay }));
  return [{ library: 'nestlock' }, ...modules.flatMap(settingsOf)];
}
