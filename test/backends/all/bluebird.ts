import { createRequire } from 'node:module';

// Replaces the global Promise before anything else is loaded, as older applications do.
globalThis.Promise = createRequire(__filename)('bluebird') as PromiseConstructor;
