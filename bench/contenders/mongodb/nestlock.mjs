import { mongoBackend } from '../../../dist/backends/mongodb/index.mjs';
import { nestlock } from '../nestlock.mjs';

export const create = (client, { ttl }) => nestlock({ backend: mongoBackend(client), ttl });
