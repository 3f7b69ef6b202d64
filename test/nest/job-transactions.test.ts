// A transaction decorator above `@OncePerTick` commits under the job's lock, and decides the job's outcome.
import { applyDecorators } from '@nestjs/common';
import { LockService } from 'nestlock';
import { FakeHost } from './fake-transactions';
import { advanceTo, DAILY, events, fleet, HOUR, outcomes } from './job-fleet';
import { gate, until } from './support';

async function deployJob() {
  const host = new FakeHost();
  const jobs = fleet(applyDecorators(host.Transactional, DAILY));
  const { apps } = await jobs.deploy(-HOUR);
  return { host, locks: apps[0]!.get(LockService) };
}

it('a job holds its lock during the commit, and succeeds after it', async () => {
  const { host, locks } = await deployJob();
  const committing = gate();
  const commit = gate();
  host.onCommit = () => {
    committing.open();
    return commit.passed;
  };

  await advanceTo(0);
  await committing.passed;
  const { holders } = await locks.inspect('report');
  const outcomesDuringCommit = outcomes();
  commit.open();
  await until(() => events.length > 0);

  expect(holders).toHaveLength(1);
  expect(outcomesDuringCommit).toEqual([]);
  expect(outcomes()).toEqual(['succeeded']);
});

it('a job whose commit fails has failed', async () => {
  const { host } = await deployJob();
  const failure = host.failNextCommit();

  await advanceTo(0);
  await until(() => events.length > 0);
  expect(events).toMatchObject([{ outcome: 'failed', error: failure }]);
});
