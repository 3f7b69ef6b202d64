import { type DatabaseContext, withTimeout } from '../../kit/requests';

/** The late statements of one call, which still occupy a connection after its lock has ended. */
export interface LateWork {
  /** The keys whose next call waits for this work. */
  keys: readonly string[];
  readonly isRolledBack: boolean;
  /** Resolves after the connection was released or discarded. */
  readonly ended: Promise<void>;
  /** Rejects the statements, and discards the connection. */
  cancel(reason: Error): void;
}

/** Tracks the late work of a backend, and limits each wait for that work to `commandTimeout`. */
export class RunningLateWork {
  readonly #all = new Set<LateWork>();

  constructor(private readonly context: DatabaseContext) {}

  get isEmpty(): boolean {
    return this.#all.size === 0;
  }

  add(work: LateWork): void {
    const remove = (): boolean => this.#all.delete(work);
    this.#all.add(work);
    work.ended.then(remove, remove);
  }

  /** Waits for the work on these keys, so that the next call neither overtakes its writes nor deadlocks with them. */
  async waitFor(keys: readonly string[]): Promise<void> {
    const earlier = [...this.#all].filter((work) => work.keys.some((key) => keys.includes(key)));
    const waits = earlier.map(async (work) => {
      if (await this.#endsInTime(work)) return;

      work.keys = [];
      if (work.isRolledBack) work.cancel(new Error('another call needed its key'));
    });
    await Promise.all(waits);
  }

  cancelOldest(): void {
    const [work] = this.#all;
    if (!work) return;

    this.#all.delete(work);
    work.cancel(new Error('another lock needed its connection'));
  }

  async close(): Promise<void> {
    const waits = [...this.#all].map(async (work) => {
      if (await this.#endsInTime(work)) return;

      work.cancel(new Error('the backend was closed'));
      await work.ended;
    });
    await Promise.all(waits);
  }

  #endsInTime({ ended }: LateWork): Promise<boolean> {
    return withTimeout(this.context, ended).then(
      () => true,
      () => false,
    );
  }
}
