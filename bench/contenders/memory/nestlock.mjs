import { memoryBackend } from '../../../dist/index.mjs';
import { nestlock } from '../nestlock.mjs';

export const create = (_connection, { ttl }) => nestlock({ backend: memoryBackend(), ttl });
