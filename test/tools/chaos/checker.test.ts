import { check, type Promises } from './checker';
import { type Disturbance, type Entry, sectionsOf } from './history';

const PROMISES: Promises = { ttl: 1_000 };
const MINUTE = 60_000;
/** A store that frees a lock with its connection, and a server fault that can close a connection. */
const DISCONNECTED = { frees: 'at once', disturbances: [{ kind: 'end a connection', from: 1, to: 2 }] } as const;

interface Story {
  readonly member?: string;
  readonly key?: string;
  readonly keys?: readonly string[];
  readonly asked: number;
  /** When the hold began and ended, and the deadline that the lock reported. */
  readonly held?: readonly [from: number, to: number, until?: number];
  /** The fencing token, or `null` for none. Default: greater than all earlier tokens. */
  readonly token?: number | null;
  readonly lost?: string;
  /** When the call returned, or `null` if it never did. Default: at the end of the hold, or 1 ms after the call. */
  readonly answered?: number | null;
  readonly error?: string;
  /** Default: `'failed'` if there is an error, otherwise `'done'`. */
  readonly outcome?: 'unknown';
  readonly shared?: boolean;
  /** Default: true. */
  readonly waits?: boolean;
  readonly deadline?: number;
  /** The maximum number of simultaneous shared holders. Default: 2. */
  readonly permits?: number | undefined;
  readonly maxHold?: number;
}

let count = 0;
let lastToken = 0;

function entriesOf(story: Story): Entry[] {
  const {
    member = 'A',
    key = 'k',
    keys = [key],
    asked,
    held,
    lost,
    error,
    shared = false,
    answered = held?.[1] ?? asked + 1,
  } = story;
  const id = `${member}.${++count}`;
  const { deadline = asked + MINUTE, token = ++lastToken, maxHold, waits = true } = story;
  const permits = 'permits' in story ? story.permits : 2;
  const entries: Entry[] = [{ what: 'asked', id, member, at: asked, keys, shared, permits, maxHold, waits, deadline }];
  if (held) {
    const [from, to, until = to] = held;
    const tokens = token === null ? [] : keys.map(() => String(token));
    for (const at of [from, to]) entries.push({ what: 'held', id, at, until: Math.max(at, until), tokens });
    if (answered !== null) entries.push({ what: 'over', id, at: lost ? (answered ?? to) : to, ...(lost && { lost }) });
  }
  const { outcome = error ? 'failed' : 'done' } = story;
  if (answered !== null) entries.push({ what: 'answered', id, at: answered, outcome, ...(error && { error }) });
  return entries;
}

function verdictOn(
  stories: readonly Story[],
  { disturbances = [], ...promises }: Partial<Promises> & { disturbances?: readonly Disturbance[] } = {},
) {
  return check(sectionsOf(stories.flatMap(entriesOf)), disturbances, { ...PROMISES, ...promises });
}

test('a lock that its holder calls held after maxHold is a violation', () => {
  const story: Story = { asked: 0, held: [5, 1_005], maxHold: 1_000 };
  expect(verdictOn([story]).violations).toEqual([]);
  expect(verdictOn([{ ...story, maxHold: 999 }]).violations).toEqual([
    expect.stringContaining('said held 1 ms after its maxHold'),
  ]);
});

describe('exclusion', () => {
  it('allows as many shared holders as there are permits, and any number without a limit', () => {
    const three = ['A', 'B', 'C'].map((member): Story => ({ member, asked: 0, held: [0, 10], shared: true }));
    expect(verdictOn(three).violations).toHaveLength(2);
    expect(verdictOn(three.map((story) => ({ ...story, permits: 3 }))).violations).toEqual([]);
    expect(verdictOn(three.map((story) => ({ ...story, permits: undefined }))).violations).toEqual([]);
  });

  it('is not violated by holders in turn, by shared holders, or by different keys', () => {
    const { violations, sections } = verdictOn([
      { asked: 0, held: [0, 10] },
      { member: 'B', asked: 0, held: [11, 20] },
      { asked: 0, held: [30, 40], shared: true },
      { member: 'B', asked: 0, held: [35, 45], shared: true },
      { asked: 0, held: [0, 50], key: 'other' },
    ]);
    expect(violations).toEqual([]);
    expect(sections).toBe(5);
  });

  it.each<[string, Story, Story, Disturbance[]?]>([
    ['two exclusive holders', { asked: 0, held: [0, 10] }, { asked: 0, held: [9, 20] }],
    ['an exclusive holder beside a shared one', { asked: 0, held: [0, 10], shared: true }, { asked: 0, held: [9, 20] }],
    ['a shared holder beside an exclusive one', { asked: 0, held: [0, 10] }, { asked: 0, held: [9, 20], shared: true }],
    [
      'a holder before the lease of a killed process has ended',
      { asked: 0, held: [0, 10, 500], answered: null },
      { member: 'B', asked: 0, held: [499, 600] },
      [{ kind: 'kill', member: 'A', from: 10, to: Infinity }],
    ],
    [
      'a holder before the lease of a stopped process has ended',
      { asked: 0, held: [0, 10, 500], lost: 'expired', answered: 900 },
      { member: 'B', asked: 0, held: [499, 600] },
      [{ kind: 'stop', member: 'A', from: 10, to: 900 }],
    ],
  ])('is violated by %s', (_, first, second, disturbances = []) => {
    const { violations } = verdictOn([first, second], { disturbances });
    expect(violations).toEqual([expect.stringContaining('held it at once')]);
  });

  it('is violated by more shared holders than there are permits', () => {
    const shared: Story = { asked: 0, held: [0, 10], shared: true };
    expect(verdictOn([shared, shared]).violations).toEqual([]);
    const { violations } = verdictOn([shared, shared, shared]);
    expect(violations).toEqual([
      expect.stringContaining('held it at once'),
      expect.stringContaining('held it at once'),
    ]);
  });

  it('ends with the release, or with a loss that the backend reports', () => {
    const second: Story = { member: 'B', asked: 0, held: [11, 20] };
    expect(verdictOn([{ asked: 0, held: [0, 10, 500] }, second]).violations).toEqual([]);
    const stolen: Story = { asked: 0, held: [0, 10, 500], lost: 'stolen', answered: 15 };
    const failover = { kind: 'failover', from: 5, to: 8 };
    const forgetful = { disturbances: [failover], losesDataAfter: ['failover'] };
    expect(verdictOn([stolen, second], forgetful).violations).toEqual([]);
  });

  describe('where processes restore their locks', () => {
    const crash = { kind: 'crash', from: 5_000, to: 5_100 };
    const promises = { losesDataAfter: ['crash'], restoresLocks: true };
    const running: Story = { member: 'B', asked: 0, held: [0, 1], key: 'other' };
    const overlap: Story[] = [
      { asked: 4_000, held: [4_000, 9_000] },
      { member: 'B', asked: 6_000, held: [8_000, 8_500] },
    ];
    const overlapsWith = (...faults: Disturbance[]): number =>
      verdictOn([running, ...overlap], { ...promises, disturbances: [crash, ...faults] }).overlaps;

    it('is violated after a loss of data', () => {
      expect(overlapsWith()).toBe(1);
      expect(overlapsWith({ kind: 'cut', member: 'B', from: 5_000, to: 6_000 })).toBe(1);
      expect(overlapsWith({ kind: 'cut', member: 'A', from: 0, to: 1_000 })).toBe(1);
    });

    it('may be violated by a holder that is cut off, or by a new process', () => {
      expect(overlapsWith({ kind: 'cut', member: 'A', from: 5_000, to: 8_000 })).toBe(0);
      expect(verdictOn(overlap, { ...promises, disturbances: [crash] }).overlaps).toBe(0);
    });
  });

  it('may be violated after a store has lost its data, or where locks end with their connection', () => {
    const failover = { kind: 'failover', from: 5, to: 8 };
    const stories: Story[] = [
      { asked: 0, held: [0, 10] },
      { member: 'B', asked: 0, held: [9, 20] },
    ];
    const forgiven = verdictOn(stories, { disturbances: [failover], losesDataAfter: ['failover'] });
    expect(forgiven).toMatchObject({ violations: [], knownOverlaps: 1, longestKnownOverlap: 1 });
    expect(verdictOn(stories, { disturbances: [failover] }).violations).toHaveLength(1);
    expect(
      verdictOn(stories, { disturbances: [{ ...failover, from: 12 }], losesDataAfter: ['failover'] }).violations,
    ).toHaveLength(1);
    const cut: Story[] = [{ asked: 0, held: [0, 10], lost: 'session' }, stories[1]!];
    expect(verdictOn(cut, DISCONNECTED).violations).toEqual([]);
    const failed: Story[] = [{ asked: 0, held: [0, 10], error: 'BodyError' }, stories[1]!];
    const unknown: Story[] = [{ ...failed[0]!, error: 'LockTransactionError', outcome: 'unknown' }, stories[1]!];
    for (const each of [failed, unknown])
      expect(verdictOn(each, DISCONNECTED)).toMatchObject({ violations: [], knownOverlaps: 1 });
    expect(verdictOn(stories, DISCONNECTED).violations).toHaveLength(1);
    const long: Story[] = [{ ...failed[0]!, held: [0, 1_010] }, stories[1]!];
    expect(verdictOn(long, DISCONNECTED).violations).toHaveLength(1);
    const late: Story[] = [{ asked: 0, held: [0, 8, 500], lost: 'expired', answered: 900 }, stories[1]!];
    expect(verdictOn(late, { frees: 'at once' })).toMatchObject({ violations: [], knownOverlaps: 0 });
    const stop = { kind: 'stop', member: 'A', from: 8, to: 900 };
    expect(verdictOn(late, { disturbances: [stop] }).violations).toHaveLength(1);
    expect(verdictOn(cut, { disturbances: DISCONNECTED.disturbances }).violations).toHaveLength(1);
  });

  it.each<[string, Disturbance[]]>([
    ['no fault', []],
    ['a fault of another process', [{ kind: 'cut', member: 'B', from: 1, to: 2 }]],
    ['a fault long before the lock', [{ kind: 'restart', from: -MINUTE, to: 1 - MINUTE }]],
    ['a fault after the second holder has started', [{ kind: 'restart', from: 6, to: 7 }]],
  ])('is violated although the first transaction fails, if there was %s', (_, disturbances) => {
    const stories: Story[] = [
      { asked: 0, held: [0, 10], error: 'BodyError' },
      { member: 'B', asked: 0, held: [5, 20] },
    ];
    const { violations } = verdictOn(stories, { frees: 'at once', disturbances });
    expect(violations).toEqual([expect.stringContaining('held it at once')]);
  });

  it('is violated, as is the order of tokens, long after a store has lost its data', () => {
    const stories: Story[] = [
      { asked: 0, held: [0, 10], token: 5 },
      { member: 'B', asked: 0, held: [9, 20], token: 4 },
    ];
    const disturbances = [{ kind: 'failover', from: -7_000, to: -6_000 }];
    expect(verdictOn(stories, { disturbances, losesDataAfter: ['failover'] }).violations).toEqual([
      expect.stringContaining('held it at once'),
      expect.stringContaining('token 4'),
    ]);
  });

  it('is checked between all holders, so a known overlap hides no other', () => {
    const { violations, knownOverlaps } = verdictOn(
      [
        { asked: 0, held: [0, 30], lost: 'session' },
        { member: 'B', asked: 0, held: [20, 50] },
        { member: 'C', asked: 0, held: [25, 40] },
      ],
      DISCONNECTED,
    );
    expect(knownOverlaps).toBe(2);
    expect(violations).toEqual([expect.stringMatching(/B\.\d+ .* and C\.\d+ .* held it at once/)]);
  });

  it('may be violated after a connection has ended, but only until its holder can know it', () => {
    const overlap = (ms: number): Story[] => [
      { asked: 0, held: [0, 100 + ms], lost: 'session' },
      { member: 'B', asked: 0, held: [100, 5_000] },
    ];
    expect(verdictOn(overlap(900), DISCONNECTED).violations).toEqual([]);
    expect(verdictOn(overlap(1_900), DISCONNECTED).violations).toHaveLength(1);
    const disturbances = [{ kind: 'silence', member: 'A', from: 90, to: 1_200 }];
    expect(verdictOn(overlap(1_900), { frees: 'at once', disturbances }).violations).toEqual([]);
  });

  it('is not checked for an optimistic backend', () => {
    const story: Story = { asked: 0, held: [0, 10], token: 1 };
    expect(verdictOn([story, story], { excludes: false }).violations).toEqual([]);
  });
});

describe('tokens', () => {
  it.each([
    ['the same', 5, false],
    ['a smaller one', 4, false],
    ['the same and is shared', 5, true],
  ])('are wrong if the next holder has %s', (_, token, shared) => {
    const { violations } = verdictOn([
      { asked: 0, held: [0, 10], token: 5 },
      { asked: 0, held: [20, 30], token, shared },
    ]);
    expect(violations).toEqual([expect.stringContaining(`token ${token}`)]);
  });

  it('may decrease while two servers grant locks', () => {
    const stories: Story[] = [
      { asked: 0, held: [0, 10], token: 5 },
      { asked: 0, held: [20, 30], token: 4 },
    ];
    const disturbances = [{ kind: 'failover', from: 15, to: 18 }];
    const known = verdictOn(stories, { disturbances, losesDataAfter: ['failover'] });
    expect(known).toMatchObject({ violations: [], knownRegressions: 1 });
    expect(verdictOn(stories, { disturbances }).violations).toHaveLength(1);
  });

  it('may be missing only with an optimistic backend', () => {
    const story: Story = { asked: 0, held: [0, 10], token: null };
    expect(verdictOn([story]).violations).toEqual([expect.stringContaining('no fencing token')]);
    expect(verdictOn([story], { excludes: false }).violations).toEqual([]);
  });

  it('may be the same for shared holders', () => {
    const shared: Story = { asked: 0, held: [0, 10], token: 5, shared: true };
    expect(verdictOn([shared, shared, { asked: 0, held: [20, 30], token: 6 }]).violations).toEqual([]);
  });
});

describe('answers', () => {
  it('must not be late', () => {
    const story: Story = { asked: 0, waits: false, deadline: 100, error: 'LockTimeoutError' };
    expect(verdictOn([{ ...story, answered: 5_000 }]).violations).toEqual([]);
    expect(verdictOn([{ ...story, answered: 5_200 }]).violations).toHaveLength(1);
  });

  it('may be late by the time for which their process was stopped', () => {
    const stop = { kind: 'stop', member: 'A', from: 50, to: 3_050 };
    const late: Story = { asked: 0, waits: false, deadline: 100, answered: 8_000, error: 'LockTimeoutError' };
    expect(verdictOn([late], { disturbances: [stop] }).violations).toEqual([]);
    expect(verdictOn([late], { disturbances: [{ ...stop, member: 'B' }] }).violations).toHaveLength(1);
    expect(verdictOn([late], { disturbances: [{ ...stop, kind: 'cut' }] }).violations).toHaveLength(1);
  });

  it('may be late by the delay after a loss of data', () => {
    const failover = { kind: 'failover', from: 50, to: 3_050 };
    const promises = { losesDataAfter: ['failover'], delayAfterDataLoss: 10_000 };
    const violationsOf = (answered: number, disturbances: Disturbance[]): readonly string[] => {
      const late: Story = { asked: 0, waits: false, deadline: 100, answered, error: 'LockTimeoutError' };
      return verdictOn([late], { disturbances, ...promises }).violations;
    };
    expect(violationsOf(8_000, [failover])).toEqual([]);
    expect(violationsOf(8_000, [])).toHaveLength(1);
    expect(violationsOf(16_000, [failover])).toHaveLength(1);
  });

  it('must not be missing, unless their process was killed', () => {
    const silent: Story = { asked: 0, answered: null };
    const kill = { kind: 'kill', member: 'A', from: 10, to: Infinity };
    expect(verdictOn([silent]).violations).toEqual([expect.stringContaining('no answer')]);
    expect(verdictOn([silent], { disturbances: [kill] }).violations).toEqual([]);
  });

  it('must not be missing if they were due before their process was killed', () => {
    const kill = { kind: 'kill', member: 'A', from: 70_000, to: Infinity };
    expect(
      verdictOn([{ asked: 0, deadline: 5_000, answered: null }], { disturbances: [kill] }).violations,
    ).toHaveLength(1);
  });

  it('must come soon after the section has ended', () => {
    const stay = (answered: number): Story => ({ asked: 0, held: [0, 10], answered });
    expect(verdictOn([stay(6_000)]).violations).toEqual([]);
    expect(verdictOn([stay(6_100)]).violations).toEqual([expect.stringContaining('did not come to its end')]);
  });

  it('must not report a loss without a fault that explains it', () => {
    const lost = (reason: string): Story => ({ asked: 0, held: [0, 10, 500], lost: reason, answered: 15 });
    for (const reason of ['stolen', 'session', 'expired', 'maxHold', 'shutdown', 'released'])
      expect(verdictOn([lost(reason)]).violations).toEqual([expect.stringContaining('for no reason')]);
    const disturbances = [{ kind: 'cut', member: 'A', from: 5, to: 8 }];
    expect(verdictOn([lost('expired')], { disturbances }).violations).toEqual([]);
    expect(verdictOn([{ ...lost('expired'), member: 'B' }], { disturbances }).violations).toHaveLength(1);
    expect(verdictOn([lost('session')], { frees: 'at once' }).violations).toEqual([]);
    expect(verdictOn([{ ...lost('maxHold'), maxHold: 12 }]).violations).toEqual([]);
  });

  it.each<[string, Story]>([
    ['after the deadline', { asked: 0, held: [0, 10], lost: 'session', answered: 15 }],
    ['at the release', { asked: 0, held: [0, 10], error: 'LockLostError' }],
  ])('may report a loss %s only after a fault', (_, story) => {
    expect(verdictOn([story]).violations).toEqual([expect.stringContaining('for no reason')]);
    const disturbances = [{ kind: 'cut', member: 'A', from: 5, to: 8 }];
    expect(verdictOn([story], { disturbances }).violations).toEqual([]);
  });

  it('must not report the abort of a call without a signal', () => {
    const aborted: Story = { asked: 0, error: 'AbortError' };
    expect(verdictOn([aborted]).violations).toEqual([expect.stringContaining('AbortError')]);
    expect(verdictOn([{ ...aborted, waits: false }]).violations).toEqual([]);
  });

  it('must not all be errors while there is no fault', () => {
    const vain = Array.from({ length: 20 }, (_, i): Story => ({ asked: i * 100, error: 'LockUnavailableError' }));
    expect(verdictOn(vain).violations).toEqual(['A never got a lock though nothing was wrong']);
    expect(verdictOn([...vain, { asked: 0, held: [0, 10] }]).violations).toEqual([]);
    const disturbances = [{ kind: 'restart', from: 0, to: 1_900 }];
    expect(verdictOn(vain, { disturbances }).violations).toEqual([]);
  });

  it('must not be unexpected errors', () => {
    const { violations, errors } = verdictOn([
      { asked: 0, error: 'LockTimeoutError' },
      { asked: 0, error: 'TypeError' },
    ]);
    expect(errors).toEqual({ LockTimeoutError: 1, TypeError: 1 });
    expect(violations).toEqual([expect.stringContaining('TypeError')]);
  });
});

describe('a free lock', () => {
  const stories: Story[] = [
    { asked: 0, held: [0, 10] },
    { member: 'B', asked: 5, held: [7_000, 7_010] },
  ];

  it('must not be kept from a waiter', () => {
    const { violations, longestIdle } = verdictOn(stories);
    expect(violations).toEqual([expect.stringContaining('was free')]);
    expect(longestIdle).toBe(6_990);
  });

  it('must not be kept from a waiter even if nobody ever gets it', () => {
    const { violations } = verdictOn([{ asked: 0, answered: 7_000, error: 'LockTimeoutError' }]);
    expect(violations).toEqual([expect.stringContaining('was free')]);
  });

  it('may stay free while nobody waits, or while the waiters are cut off', () => {
    expect(verdictOn([stories[0]!, { ...stories[1]!, asked: 6_900 }]).longestIdle).toBe(100);
    const disturbances = [{ kind: 'cut', member: 'B', from: 0, to: 500 }];
    expect(verdictOn(stories, { disturbances }).violations).toEqual([]);
    expect(verdictOn(stories, { disturbances: [{ ...disturbances[0]!, member: 'A' }] }).violations).toHaveLength(1);
  });

  it('does not count as free while somebody waits for it and another key', () => {
    const both: Story = { member: 'C', keys: ['k', 'other'], asked: 100, held: [6_900, 6_910] };
    expect(verdictOn([...stories, both]).longestIdle).toBe(90);
    expect(verdictOn([...stories, { ...both, keys: ['l', 'other'] }]).violations).toHaveLength(1);
  });
});

describe('turns', () => {
  const waiting: Story = { member: 'A', asked: 0, held: [2_000, 2_010] };
  /** Returns sections that alternate between two other processes. */
  const others = (turns: number): Story[] =>
    Array.from({ length: turns }, (_, i) => ({
      member: i % 2 === 0 ? 'B' : 'C',
      asked: 300 + i * 100,
      held: [300 + i * 100, 390 + i * 100] as const,
    }));

  it('must come in order', () => {
    expect(verdictOn([...others(4), waiting])).toMatchObject({ violations: [], mostPasses: 2 });
    expect(verdictOn([...others(5), waiting]).violations).toEqual([expect.stringContaining('passed 3 times')]);
    expect(verdictOn([...others(5), waiting], { isFair: false })).toMatchObject({ violations: [], mostPasses: 3 });
  });

  it('count several sections of the same process in a row as one', () => {
    const row = others(8).map((story) => ({ ...story, member: 'B' }));
    expect(verdictOn([...row, waiting]).mostPasses).toBe(1);
  });

  it('count shared sections as one if they have waited together, and no exclusive section separates them', () => {
    const readers = others(5).map((story) => ({ ...story, shared: true }));
    const queuedReaders = readers.map((story) => ({ ...story, asked: 100 }));
    const besideWriters = queuedReaders.map((story) => ({ ...story, shared: story.member === 'B' }));

    expect(verdictOn([...queuedReaders, waiting]).mostPasses).toBe(1);
    expect(verdictOn([...readers, waiting]).mostPasses).toBe(3);
    expect(verdictOn([...besideWriters, waiting]).mostPasses).toBe(3);
  });

  it('are counted only after earlier callers of the same process have had theirs', () => {
    const first: Story = { member: 'A', asked: 900, held: [1_000, 1_050] };
    expect(verdictOn([...others(7), first, waiting]).mostPasses).toBe(0);
  });

  it('are checked again when a killed process no longer counts', () => {
    const kill = { kind: 'kill', member: 'D', from: -100_000, to: Infinity };
    const { violations, waits } = verdictOn([...others(5), waiting], { disturbances: [kill] });
    expect(violations).toEqual([expect.stringContaining('passed 3 times')]);
    expect(waits).toBe(1);
  });

  it('are not checked while a process cannot answer', () => {
    const disturbances = [{ kind: 'stop', member: 'C', from: 100, to: 200 }];
    expect(verdictOn([...others(5), waiting], { disturbances }).mostPasses).toBe(0);
  });
});
