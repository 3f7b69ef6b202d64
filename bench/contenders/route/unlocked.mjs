import { create as withLock } from './nestlock.mjs';

/** The application imports `LockModule`, but the route has no lock. */
export const create = (url) => ({ ...withLock(url), decorators: [] });
