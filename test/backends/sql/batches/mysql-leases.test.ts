// Another process can change a row between the statements of a MySQL batch.
import type { RowClaim } from '../../../../lib/backends/kit/row-names';
import { MysqlBatchSteps } from '../../../../lib/backends/sql/mysql/batch-steps';
import { isRefusal } from '../../../../lib/backends/sql/mysql/errors';
import { releaseAll, takeAll } from '../../../../lib/backends/sql/mysql/lease-batch';
import { DATABASES } from '../databases';
import { useDatabase } from '../support';
import { FUTURE, HOUR, newClaims, openDatabase, readRow, updateRow, whileBlocked } from './support';

const on = useDatabase(DATABASES[1]!);

let steps: MysqlBatchSteps;
let claims: RowClaim[];
/** The claim whose row a test changes, and the row names of the other claims. */
let victim: RowClaim;
let others: string[];

beforeEach(async () => {
  steps = new MysqlBatchSteps(await openDatabase(on()), 'nestlock');
  claims = newClaims(4);
  victim = claims[1]!;
  others = claims.filter((claim) => claim !== victim).map(({ row }) => row);
});

async function createFreeRows(list = claims): Promise<void> {
  await takeAll(steps, list);
  await releaseAll(steps, list);
}

/** Runs `change` between the first read and the first write of the next batch. */
function afterFirstRead(change: () => Promise<unknown>): void {
  jest.spyOn(steps, 'read').mockImplementationOnce(async (list) => {
    const snapshot = await steps.read(list);
    await change();
    return snapshot;
  });
}

const changeVictim = (assignments: string) => updateRow(on(), victim.row, assignments);
const steal = () => changeVictim(`holder = 'other', expires_at = ${FUTURE}`);
const succeeded = async (batch: Promise<ReadonlyMap<string, unknown>>) => [...(await batch).keys()].sort();

describe('a batch of acquisitions', () => {
  it.each(['missing', 'free'])('gives each %s row its own holder, label, ttl and ten tokens', async (state) => {
    if (state === 'free') await createFreeRows();
    const tokens = await takeAll(steps, claims);
    const { rows } = await steps.read(claims);

    for (const { row, holder, label, ttl } of claims) {
      const token = Number(tokens.get(row)); // the server's time at the write
      expect(rows.get(row)).toMatchObject({ holder, label, fence: token + 9, expiresAt: token + ttl * 1_000 });
    }
  });

  it('issues a greater token than the row has, also if that token is ahead of the clock', async () => {
    await createFreeRows();
    afterFirstRead(() => changeVictim(`fence = ${FUTURE}`));
    const tokens = await takeAll(steps, claims);
    expect(tokens.get(victim.row)).toBe(BigInt(FUTURE + 1));
  });

  it('does not take a row that another process has just created', async () => {
    afterFirstRead(() => steps.insert([{ ...victim, holder: 'other' }]));
    expect(await succeeded(takeAll(steps, claims))).toEqual(others);
    expect(await readRow(on(), victim.row)).toMatchObject({ holder: 'other' });
  });

  it.each([
    ['acquired', steal, 'other'],
    ['reserved', () => changeVictim(`shared = '{"waiter": [0, -1, "waiter", null, ${FUTURE}]}'`), null],
  ])('does not take a row that another process has just %s', async (_, change, holder) => {
    await createFreeRows();
    afterFirstRead(change);
    expect(await succeeded(takeAll(steps, claims))).toEqual(others);
    expect(await readRow(on(), victim.row)).toMatchObject({ holder });
  });

  it('does not report the shorter lease of an earlier attempt as its own', async () => {
    afterFirstRead(() => steps.insert([{ ...victim, ttl: victim.ttl - HOUR }]));
    expect(await succeeded(takeAll(steps, claims))).toEqual(others);
  });

  it("leaves a holder's request for a shorter ttl to the single statement", async () => {
    await steps.insert([{ ...victim, ttl: victim.ttl + HOUR }]);
    expect(await succeeded(takeAll(steps, claims))).toEqual(others);
  });

  it('gives no answer for rows that a lagging replica shows as held', async () => {
    await takeAll(steps, claims);
    const outdated = await steps.read(claims);
    await releaseAll(steps, claims);

    jest.spyOn(steps, 'read').mockResolvedValue(outdated);
    const next = claims.map((claim) => ({ ...claim, holder: 'next' }));
    expect(await takeAll(steps, next)).toEqual(new Map());
  });

  it('skips a blocked row', async () => {
    await createFreeRows();
    expect(await succeeded(whileBlocked(on(), victim.row, () => takeAll(steps, claims)))).toEqual(others);
  });
});

describe('a batch of releases', () => {
  beforeEach(() => takeAll(steps, claims));

  it('does not report a lost lease as released', async () => {
    await steal();
    expect(await succeeded(releaseAll(steps, claims))).toEqual(others);
  });

  it('does not end the lease of a process that has just acquired the row', async () => {
    afterFirstRead(steal);
    await releaseAll(steps, claims);
    const { rows } = await steps.read(claims);
    expect(claims.map(({ row }) => rows.get(row)!.holder)).toEqual([null, 'other', null, null]);
  });

  it('skips a blocked row, and does not report that row as released', async () => {
    expect(await succeeded(whileBlocked(on(), victim.row, () => releaseAll(steps, claims)))).toEqual(others);
  });
});

const refusal = Object.assign(new Error('Query execution was interrupted'), { errno: 1317, sqlState: '70100' });

it('after a refused update, a batch grants its inserted rows, and leaves the others to single statements', async () => {
  await createFreeRows([victim]);
  jest.spyOn(steps, 'take').mockRejectedValueOnce(refusal);
  expect(await succeeded(takeAll(steps, claims))).toEqual(others);
});

describe('if the server refuses a statement after a write, the outcome is unknown', () => {
  async function expectUnknownOutcome(batch: Promise<unknown>): Promise<void> {
    const error = await batch.catch((thrown: unknown) => thrown);
    expect(error).toHaveProperty('cause', refusal);
    expect([refusal, error].map(isRefusal)).toEqual([true, false]);
  }

  it('read, in a batch of acquisitions', async () => {
    await createFreeRows([victim]);
    afterFirstRead(async () => jest.spyOn(steps, 'read').mockRejectedValueOnce(refusal));
    await expectUnknownOutcome(takeAll(steps, claims));
  });

  it('read, in a batch of releases', async () => {
    await takeAll(steps, claims);
    afterFirstRead(async () => {
      await steal();
      jest.spyOn(steps, 'read').mockRejectedValueOnce(refusal);
    });
    await expectUnknownOutcome(releaseAll(steps, claims));
  });
});
