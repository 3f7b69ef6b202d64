import { wrongWrites } from './committed';
import type { Outcome, Section } from './history';
import type { LoggedWrite } from './deployment';

function section(id: string, outcome?: Outcome): Section {
  const asked = {
    what: 'asked',
    id,
    member: 'A',
    at: 0,
    keys: ['k'],
    shared: false,
    permits: 1,
    waits: true,
    deadline: 1,
  } as const;
  const answered = outcome && ({ what: 'answered', id, at: 2, outcome } as const);
  return { asked, held: [], over: undefined, answered };
}

const logged = (name: string, value: number): LoggedWrite => ({ section: name, id: 'k', value });
const SECTIONS = [section('A.1', 'done'), section('A.2', 'failed'), section('A.3', 'unknown'), section('A.4')];

test.each([
  ['the writes of successful sections', 1, [logged('A.1', 0)]],
  ['writes of sections whose outcome is unknown', 3, [logged('A.1', 0), logged('A.3', 1), logged('A.4', 2)]],
])('the check accepts %s', (_, value, log) => {
  expect(wrongWrites(new Map([['k', value]]), log, SECTIONS)).toEqual([]);
});

test.each([
  ['was committed but is missing', 0, [], 'A.1 is done'],
  ['failed but is there', 2, [logged('A.1', 0), logged('A.2', 1)], 'A.2 failed'],
  ['is there twice', 2, [logged('A.1', 0), logged('A.1', 1)], 'more than once'],
  ['was overwritten', 1, [logged('A.1', 0), logged('A.3', 0)], '1 updates were lost'],
  ['is missing in the sum', 0, [logged('A.1', 0)], 'k is 0 after 1'],
])('the check finds a write that %s', (_, value, log, expected) => {
  expect(wrongWrites(new Map([['k', value]]), log, SECTIONS)).toEqual([expect.stringContaining(expected)]);
});
