import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { spawnScript } from '../../support/processes/spawn';
import { until } from '../../support/servers/until';
import type { Term } from './leader.fixture';
import { type Store, STORES } from '../../support/faults/stores';

/** The TTL of the locks and the ZooKeeper session timeout, in ms. */
const TTL = 3_000;

const now = (): bigint => process.hrtime.bigint();

/** A child process that takes part in the leader election. */
class Candidate {
  readonly terms = new Map<string, Term>();
  readonly #child: ChildProcess;

  constructor(args: unknown) {
    this.#child = spawnScript(join(__dirname, 'leader.fixture.ts'), [JSON.stringify(args)]);
    this.#child.on('message', (term: Term) => this.terms.set(term.token, term));
  }

  get isLeader(): boolean {
    return [...this.terms.values()].some(({ to }) => to === undefined);
  }

  /** Terminates the process. A term whose end was not reported counts as ending with the process. */
  async end(signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    const ended = once(this.#child, 'exit');
    const sentAt = now();
    this.#child.kill(signal);
    await ended;
    // With SQLite, the next leader can start before this process receives the "exit" event of a killed leader.
    const to = String(signal === 'SIGKILL' ? sentAt : now());
    for (const [token, term] of this.terms) this.terms.set(token, { to, ...term });
  }

  /** Pauses the process for longer than the TTL, and waits until it reports the end of its term. */
  async pause(): Promise<void> {
    const { token } = [...this.terms.values()].at(-1)!;
    this.#child.kill('SIGSTOP');
    await sleep(TTL * 1.5);
    this.#child.kill('SIGCONT');
    await until('the end of its term', () => this.terms.get(token)!.to);
  }
}

const { 'postgres-transaction': _, 'mysql-transaction': __, ...stores } = STORES;

test.concurrent.each(Object.entries<Store>(stores).filter(([, store]) => !store.isSkipped))(
  '%s: when leaders are shut down, killed and stopped, there is always a next one, and never two at once',
  async (name, store) => {
    const server = await store.start();
    const choice = store.connect(server, { ttl: TTL, commandTimeout: 10_000 });
    const start = (): Candidate => new Candidate([choice, { ttl: TTL }, 'leader']);
    const all = [start(), start()];
    let current = [...all];
    try {
      for (const fate of ['SIGTERM', 'SIGKILL', 'SIGTERM', 'SIGTERM', 'pause', 'SIGTERM'] as const) {
        const leader = await until('a leader', () => current.find(({ isLeader }) => isLeader), 60_000);
        if (fate === 'pause') {
          await leader.pause();
        } else {
          await leader.end(fate);
          current = [...current.filter((each) => each !== leader), start()];
          all.push(current[1]!);
        }
      }
      await until('a last leader', () => current.some(({ isLeader }) => isLeader), 60_000);
    } finally {
      await Promise.all(current.map((each) => each.end('SIGTERM')));
      await server.stop();
    }
    const terms = all
      .flatMap((each) => [...each.terms.values()])
      .sort((a, b) => Number(BigInt(a.from) - BigInt(b.from)));
    expect(terms.length).toBeGreaterThan(6);
    terms.slice(1).forEach((term, i) => {
      const before = terms[i]!;
      expect([name, BigInt(term.from) > BigInt(before.to!), BigInt(term.token) > BigInt(before.token)]).toEqual([
        name,
        true,
        true,
      ]);
    });
  },
);
