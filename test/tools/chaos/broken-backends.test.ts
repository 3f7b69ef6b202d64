import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { brokenDeployment } from './redis-deployments';
import { type Report, run } from './run';
import { sqliteDeployment } from './sqlite-deployments';

async function reportOn(mistake: Parameters<typeof brokenDeployment>[0], seed = 1): Promise<Report> {
  const deployment = await brokenDeployment(mistake);
  try {
    return await run({ deployment, seed, duration: 22_000, members: 3, membersOnly: true });
  } finally {
    await deployment.stop();
  }
}

test.concurrent('the check detects a backend that releases locks without checking their holder', async () => {
  // Try several seeds, because the bug shows only if one caller releases too late while a second holds the lock and a third waits.
  for (let seed = 1; seed <= 8; seed++) {
    const { violations } = await reportOn('releases-unchecked', seed);
    if (violations.some((violation) => violation.includes('held it at once'))) return;
  }
  throw new Error('It was not found out');
});

test.concurrent('the check detects a backend whose tokens begin again with each process', async () => {
  const { violations } = await reportOn('restarts-tokens');
  expect(violations).toContainEqual(expect.stringContaining('not greater than all before'));
  expect(violations).not.toContainEqual(expect.stringContaining('held it at once'));
});

test.concurrent('a run with mixed versions fails if the release does not load', async () => {
  const emptyProject = mkdtempSync(join(tmpdir(), 'nestlock-empty-'));
  const release = { name: 'missing', project: () => Promise.resolve(emptyProject) };
  const deployment = await sqliteDeployment();
  try {
    const { violations } = await run({ deployment, seed: 1, duration: 3_000, members: 2, membersOnly: true, release });
    expect(violations).toContain('No critical section has succeeded on the release');
    expect(violations).toContainEqual(expect.stringMatching(/^B1: .*Cannot find module 'nestlock'/));
  } finally {
    await deployment.stop();
    rmSync(emptyProject, { recursive: true });
  }
});
