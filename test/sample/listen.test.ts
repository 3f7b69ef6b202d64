import { createServer } from 'node:http';
import { listen, startupMessage } from '../../demo/live/listen';
import { readSettings } from '../../demo/shop/settings';

describe('the server of npm start', () => {
  it('listens on loopback by default, and prints its real URL without a warning', async () => {
    const server = createServer();
    const bound = await listen(server, readSettings({ PORT: '0' }));
    server.close();
    expect(bound.address).toBe('127.0.0.1');
    expect(startupMessage(bound)).toMatch(new RegExp(`^\nOpen http://127.0.0.1:${bound.port} in a browser`));
  });

  it('listens on HOST, and explains an address that the machine does not have', async () => {
    const server = createServer();
    const bind = jest.spyOn(server, 'listen').mockImplementation(() => {
      process.nextTick(() => server.emit('error', Object.assign(new Error('listen'), { code: 'EADDRNOTAVAIL' })));
      return server;
    });
    await expect(listen(server, readSettings({ HOST: '192.0.2.1' }))).rejects.toThrow(
      'Expected HOST to be an address of this machine, got "192.0.2.1"',
    );
    expect(bind).toHaveBeenCalledWith(3000, '192.0.2.1');
  });

  it.each([
    { address: '::1', url: 'http://[::1]:3000', warns: false },
    { address: '::', url: 'http://[::1]:3000', warns: true },
    { address: '0.0.0.0', url: 'http://127.0.0.1:3000', warns: true },
    { address: '192.0.2.1', url: 'http://192.0.2.1:3000', warns: true },
  ])('prints $url for $address (warning: $warns)', ({ address, url, warns }) => {
    const message = startupMessage({ address, port: 3000, family: '' });
    expect(message).toContain(`Open ${url} in`);
    expect(message.includes(`Warning: listening on ${address} (HOST)`)).toBe(warns);
  });
});
