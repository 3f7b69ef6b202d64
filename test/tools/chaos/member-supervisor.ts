import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { movableClientClock, setClock } from '../../support/servers/clock';
import { type Disturbance, now } from './history';
import { Member } from './member';
import type { Link } from './deployment';
import type { Plan } from './plan';
import type { Registers } from './registers';
import type { Fault, MemberFault } from './schedule';

/** How far the `clock` fault shifts a member's clock, in ms. */
const CLOCK_SHIFT = 3_600_000;
/** How long an IPC message (an `Order`) may take to reach a member process, in ms. */
const ORDER_DELAY = 500;

/** Runs one member process at a time and injects its faults. A killed member's replacement uses the same proxies. */
export class MemberSupervisor {
  readonly histories: string[] = [];
  readonly complaints: string[] = [];
  private member!: Member;
  private count = 0;
  private env: NodeJS.ProcessEnv = {};

  /** @param disturbances - receives a record of each member fault */
  constructor(
    private readonly name: string,
    private readonly folder: string,
    private readonly link: Link,
    private readonly plan: Omit<Plan, 'member' | 'history' | 'seed' | 'backend'> & { readonly seed: number },
    private readonly registers: Registers,
    private readonly disturbances: Disturbance[],
  ) {}

  /** Gives the members a clock that the `clock` fault can shift. */
  async useClock(): Promise<void> {
    const folder = join(this.folder, `clock-${this.name}`);
    mkdirSync(folder);
    setClock(folder, 0);
    this.env = await movableClientClock(folder);
    this.faults.clock = async (ms) => {
      setClock(folder, this.count % 2 === 0 ? CLOCK_SHIFT : -CLOCK_SHIFT);
      await sleep(ms);
      setClock(folder, 0);
    };
  }

  /** Starts a new member, and resolves when the member is ready. */
  async start(): Promise<void> {
    const member = `${this.name}${++this.count}`;
    const history = join(this.folder, `${member}.jsonl`);
    writeFileSync(history, ''); // create the file now, because the member may be killed before its first write
    this.histories.push(history);
    const seed = this.plan.seed + this.count;
    const plan = { ...this.plan, member, seed, history, backend: this.link.backend };
    this.member = new Member(plan, this.registers, this.env, this.link.commandPrefix);
    await this.member.ready;
  }

  async injectFaults({ kind, ms }: Fault): Promise<void> {
    const member = this.member.name;
    const from = now();
    await this.faults[kind as MemberFault](ms);
    this.disturbances.push({ kind, member, from, to: kind === 'kill' ? Infinity : now() });
  }

  /** Lets the current member finish and exit, and closes its network path. */
  async end(): Promise<void> {
    await this.member.end();
    this.#collectComplaints();
    await Promise.all(this.link.wires.map((wire) => wire.close()));
  }

  /** Kills the current member after the run itself has failed. */
  abandon(): void {
    this.member.signal('SIGKILL');
    for (const wire of this.link.wires) void wire.close().catch(() => undefined);
  }

  private readonly faults: Record<MemberFault, (ms: number) => Promise<unknown>> = {
    kill: async (ms) => {
      await this.member.kill();
      this.#collectComplaints();
      await sleep(ms);
      await this.start();
    },
    stop: async (ms) => {
      this.member.signal('SIGSTOP');
      await sleep(ms);
      this.member.signal('SIGCONT');
    },
    block: async (ms) => {
      this.member.order({ order: 'block', ms });
      await sleep(ms + ORDER_DELAY);
    },
    cut: async (ms) => {
      for (const wire of this.link.wires) wire.cut();
      await sleep(ms);
      await this.#restore();
    },
    // The data that is sent during the fault is delivered afterwards.
    silence: async (ms) => {
      for (const wire of this.link.wires) wire.hold('both');
      await sleep(ms);
      await this.#restore();
    },
    // The servers execute the requests, but the connections break before the replies arrive.
    'lose replies': async (ms) => {
      for (const wire of this.link.wires) wire.drop('replies');
      await sleep(ms);
      for (const wire of this.link.wires) wire.cut();
      await this.#restore();
    },
    delay: async (ms) => {
      for (const wire of this.link.wires) wire.delay(Math.min(200, ms / 10));
      await sleep(ms);
      await this.#restore();
    },
    clock: () => Promise.reject(new Error(`The clock of ${this.name} cannot be moved`)),
  };

  async #restore(): Promise<void> {
    await Promise.all(this.link.wires.map((wire) => wire.restore()));
  }

  #collectComplaints(): void {
    this.complaints.push(...this.member.complaints.map((complaint) => `${this.member.name}: ${complaint}`));
  }
}
