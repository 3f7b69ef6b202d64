// Tests that an application cannot notice `LockModule`, apart from the side effects under "Routes" in docs/limits.md.
import { fork } from 'node:child_process';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { root } from '../package/npm';
import { nonEmpty } from '../support/non-empty';
import { childEnv } from '../support/processes/child-env';
import { reportOf } from '../support/processes/spawn';
import type { Mode, Report } from './side-effects.fixture';

const ENTER_WITH = /enterWith in (global interceptor|interceptor|pipe|handler): (after .*interceptor|operator|filter)$/;
const SSE_AFTER_AWAIT = /\/events-(that-throw-late|with-header): response$/;
/** A route without any global interceptor keeps these contexts where nestlock uses its guard. */
const ENTER_WITH_BEHIND_GUARD = /enterWith in (global interceptor: (after .*interceptor|operator)|pipe: filter)$/;

describe.each([
  { nest: '11.1.25', flags: [], known: [ENTER_WITH_BEHIND_GUARD] }, // the oldest supported version
  { nest: '11', flags: [], known: [ENTER_WITH_BEHIND_GUARD] },
  { nest: '12', flags: [], known: [ENTER_WITH_BEHIND_GUARD] },
  // With this flag, the guard would leak a request into the next one of its connection, so routes keep the interceptor.
  { nest: '12', flags: ['--no-async-context-frame'], known: [ENTER_WITH, SSE_AFTER_AWAIT] },
])('on Nest $nest with the flags $flags, with Express and Fastify', ({ nest, flags, known }) => {
  let [without, imported, locked]: Report[] = [];

  async function observe(mode: Mode): Promise<Report> {
    const child = fork(join(__dirname, 'side-effects.fixture.ts'), [nest, mode], {
      execArgv: [...flags, '--require', join(root, 'scripts/typescript.cjs')],
      env: childEnv(),
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    });
    return reportOf(child);
  }

  beforeAll(async () => {
    [without, imported, locked] = await Promise.all([observe('without'), observe('with'), observe('locked')]);
  });

  /** Returns the names of the observations that differ from those without `LockModule`, unless the manual lists the difference. */
  const differences = (report: Report, names: readonly string[]): string[] =>
    nonEmpty(names, 'an observation').filter(
      (name) => !isDeepStrictEqual(report[name], without![name]) && !known.some((pattern) => pattern.test(name)),
    );

  const bodiesOf = (pattern: RegExp): unknown[] =>
    Object.entries(locked!).flatMap(([name, response]) =>
      pattern.test(name) ? (response as { body: string }).body : [],
    );

  it('the responses, the async context of each phase and the listeners of the server do not change', () => {
    expect(without).toMatchObject({
      'express, a global guard, /plain/value, enterWith in global guard: handler': 'tenant',
    });
    expect(differences(imported!, Object.keys({ ...without, ...imported }))).toEqual([]);
  });

  it('an @Sse route loses its error status and its header after an await, unless the guard replaces the interceptor', () => {
    const seen = (report: Report) => {
      const of = (route: string) =>
        report[`express, no globals, /${route}: response`] as { status: number; headers: object };
      return [of('events-that-throw-late').status, 'x-own' in of('events-with-header').headers];
    };
    expect(seen(without!)).toEqual([404, true]);
    expect(seen(imported!)).toEqual(known.includes(SSE_AFTER_AWAIT) ? [200, false] : [404, true]);
  });

  it('a lock on the handler changes no response, and loses no async context', () => {
    const names = Object.keys(without!).filter((name) => without![name] !== null);
    expect(differences(locked!, names)).toEqual([]);
  });

  it('a {req.…} key works in an unlocked handler and in its Observable, with and without global guards and interceptors', () => {
    expect(bodiesOf(/\/keys\/(promise|observable): response$/)).toEqual(Array(16).fill('found'));
  });

  it("a service's Observable keeps no lock if the client of an unlocked @Sse route has disconnected early", () => {
    const observations = Object.entries(locked!).filter(([name]) =>
      name.endsWith('an abandoned stream holds its lock'),
    );
    expect(observations.map(([, isHeld]) => isHeld)).toEqual(Array(8).fill(false));
  });

  it('a lock covers the global interceptors', () => {
    expect(bodiesOf(/a global interceptor, \/keys\/commit: response$/)).toEqual(['true', 'true']);
  });
});
