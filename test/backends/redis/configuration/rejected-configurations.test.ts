import { refusals } from './rejected-configurations';

describe('ioredis 6', () => refusals());
