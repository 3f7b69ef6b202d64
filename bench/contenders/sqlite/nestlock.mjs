import { sqliteBackend } from '../../../dist/backends/sqlite/index.mjs';
import { nestlock } from '../nestlock.mjs';

export const create = (file, { ttl }) => nestlock({ backend: sqliteBackend(file), ttl });
