/** Returns the time in ms on the system's monotonic clock, which all processes share. */
export function now() {
  const [seconds, nanoseconds] = process.hrtime();
  return seconds * 1e3 + nanoseconds / 1e6;
}
