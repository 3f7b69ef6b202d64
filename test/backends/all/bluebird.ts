import { createRequire } from 'node:module';

// As older applications do, before anything else is loaded.
globalThis.Promise = createRequire(__filename)('bluebird') as PromiseConstructor;
