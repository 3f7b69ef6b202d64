import ioredis from 'ioredis';

// Add the named export `Redis`, which the tests import and early releases of ioredis 5 lack. This patch does not reach child processes.
if (!('Redis' in ioredis)) Object.assign(ioredis, { Redis: ioredis });
