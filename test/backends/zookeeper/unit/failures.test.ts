import { ZooKeeperError } from '../../../../lib/backends/zookeeper/failures';

test.each([
  [-1, true], // errors of the client: the server may have done what it was asked for
  [-2, true],
  [-3, true],
  [-4, true],
  [-5, true],
  [-101, false], // answers of the server
  [-102, false],
  [-110, false],
])('with the code %i, it is unknown whether a request was executed: %s', (code, isUnknown) => {
  expect(new ZooKeeperError(code, 'create', '/k').isConnectionLoss).toBe(isUnknown);
});
