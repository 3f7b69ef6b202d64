import { backends, createBackend } from '../../demo/shop/backends';
import { demoBackends } from '../../demo/fleet/lock-servers';
import { readSettings } from '../../demo/shop/settings';

describe('the settings of the sample app', () => {
  it('have defaults', () => {
    expect(readSettings({ HOST: '', PORT: '' })).toEqual({
      host: '127.0.0.1',
      port: 3000,
      inventoryUrl: undefined,
      locking: true,
      lockBackend: 'memory',
      lockUrl: undefined,
      lockTtl: undefined,
      lockWaitTimeout: '30s',
      lockStrategy: undefined,
      lockPrefix: undefined,
      pod: String(process.pid),
    });
  });

  it('are read from the environment', () => {
    const env = {
      HOST: '::1',
      PORT: '0',
      INVENTORY_URL: 'http://i',
      LOCKING: 'off',
      LOCK_BACKEND: 'b',
      LOCK_URL: 'u',
      LOCK_TTL: '5s',
      LOCK_WAIT_TIMEOUT: '7s',
      LOCK_PREFIX: 'shop:',
      POD_NAME: 'shop-1',
    };
    expect(readSettings(env)).toEqual({
      host: '::1',
      port: 0,
      inventoryUrl: 'http://i',
      locking: false,
      lockBackend: 'b',
      lockUrl: 'u',
      lockTtl: '5s',
      lockWaitTimeout: '7s',
      lockStrategy: undefined,
      lockPrefix: 'shop:',
      pod: 'shop-1',
    });
  });

  it('are refused if they are invalid', () => {
    expect(() => readSettings({ PORT: 'http' })).toThrow('Expected PORT to be a number from 0 to 65535, got "http"');
    expect(() => readSettings({ LOCKING: 'no' })).toThrow('Expected LOCKING to be "on" or "off", got "no"');
  });

  it.each(['my-laptop', '127.0.0.1:3000', 'http://127.0.0.1', '0'])('reject HOST=%s', (HOST) => {
    expect(() => readSettings({ HOST })).toThrow(
      `Expected HOST to be an IP address, such as 127.0.0.1, or "localhost", got "${HOST}"`,
    );
  });

  it('include a strategy for databases only', () => {
    const strategyOf = (env: NodeJS.ProcessEnv) => readSettings(env).lockStrategy;
    for (const LOCK_BACKEND of ['postgres', 'mysql']) {
      expect(strategyOf({ LOCK_BACKEND })).toBe('lease');
      for (const LOCK_STRATEGY of ['lease', 'transaction', 'optimistic']) {
        expect(strategyOf({ LOCK_BACKEND, LOCK_STRATEGY })).toBe(LOCK_STRATEGY);
      }
    }
    expect(() => strategyOf({ LOCK_BACKEND: 'mysql', LOCK_STRATEGY: 'hope' })).toThrow(
      'Expected LOCK_STRATEGY to be one of lease, transaction, optimistic, got "hope"',
    );
    expect(() => strategyOf({ LOCK_STRATEGY: 'lease' })).toThrow(
      'The memory backend has no strategies: omit LOCK_STRATEGY, or use the backend postgres or mysql.',
    );
  });

  it('accept the backends of the demo, and no others', () => {
    const names = Object.keys(backends);
    expect(names).toEqual(Object.keys(demoBackends));
    expect(createBackend('memory').name).toBe('memory');
    for (const unknown of ['memroy', 'constructor']) {
      expect(() => createBackend(unknown)).toThrow(
        `There is no lock backend "${unknown}". Use one of: ${names.join(', ')}`,
      );
    }
  });
});
