import { ZooKeeperError } from '../../../../lib/backends/zookeeper/failures';

test.each([
  [-1, true], // client errors: the server may have executed the request
  [-2, true],
  [-3, true],
  [-4, true],
  [-5, true],
  [-101, false], // error replies of the server
  [-102, false],
  [-110, false],
])('with the code %i, it is unknown whether a request was executed: %s', (code, isUnknown) => {
  expect(new ZooKeeperError(code, 'create', '/k').isConnectionLoss).toBe(isUnknown);
});
