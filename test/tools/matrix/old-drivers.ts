import ioredis from 'ioredis';

// The tests import `Redis` by name, which the first releases of ioredis 5 do not export. Child processes get the unchanged package.
if (!('Redis' in ioredis)) Object.assign(ioredis, { Redis: ioredis });
