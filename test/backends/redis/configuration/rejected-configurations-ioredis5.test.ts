import { refusals } from './rejected-configurations';

jest.mock('ioredis', () => jest.requireActual<object>('ioredis5'));

describe('ioredis 5', () => refusals());
