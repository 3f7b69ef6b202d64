import type { Collection } from 'mongodb';
import { Timeouts } from '../../../lib/backends/kit/timeouts';
import { mongoBackend, type MongoBackendOptions } from '../../../lib/backends/mongodb';
import { LockCollection, type LockDocument } from '../../../lib/backends/mongodb/collection';
import { LockService, type LockServiceInit } from '../../../lib/core/lock-service';
import { systemClock as clock } from '../../../lib/core/runtime/clock';
import type { MongoServer } from '../../support/servers/mongodb';

/** A `ttl` or `commandTimeout` that does not expire, however busy the machine is. */
export const LONG = 600_000;

const closers: (() => unknown)[] = [];

afterEach(async () => {
  for (const close of closers.splice(0).reverse()) await close();
});

/** Closes the resource after the test. */
export function closeLater<T extends { close(): unknown }>(resource: T): T {
  closers.push(() => resource.close());
  return resource;
}

/** Creates a service with its own backend and no key prefix. */
export function serviceOn(options: MongoBackendOptions, init: Partial<LockServiceInit> = {}): LockService {
  const backend = mongoBackend({ commandTimeout: LONG, ...options });
  return closeLater(new LockService({ backend, prefix: '', ttl: LONG, waitTimeout: LONG, warn: () => {}, ...init }));
}

/** Creates the backend's view of the lock collection, for tests below the level of a service. */
export function collectionAt(url: string): LockCollection {
  const dialect = { name: 'MongoDB', isRefusal: () => false };
  const context = { clock, timeouts: new Timeouts(clock), commandTimeout: LONG, dialect };
  const settings = { target: url, options: {}, collection: 'nestlock', commandTimeout: LONG };
  return closeLater(new LockCollection(settings, context));
}

export function documentsOf(server: MongoServer, database = 'app'): Collection<LockDocument> {
  return server.client.db(database).collection('nestlock');
}

/** Makes commands of the clients with this `appName` fail, until the test ends. */
export async function failCommands(
  server: MongoServer,
  data: { appName: string; failCommands: string[] } & Record<string, unknown>,
): Promise<void> {
  await server.command({ configureFailPoint: 'failCommand', mode: 'alwaysOn', data });
  closers.push(() => server.command({ configureFailPoint: 'failCommand', mode: 'off' }));
}

/** Starts the profiler of a database. Returns a function that resolves with the operations on the lock collection so far. */
export async function profile(server: MongoServer, database: string): Promise<() => Promise<ProfileEntry[]>> {
  const db = server.client.db(database);
  await db.command({ profile: 2 });
  const entries = db.collection<ProfileEntry>('system.profile');
  return () => entries.find({ ns: `${database}.nestlock` }).toArray();
}

/** Returns whether the operation polls a lock's document. Looks for `$facet` to tell polls from change streams, which also aggregate. */
export function isPoll({ command }: ProfileEntry): boolean {
  return JSON.stringify(command['pipeline'] ?? []).includes('$facet');
}

interface ProfileEntry {
  readonly command: Record<string, unknown>;
}
