import { randomUUID } from 'node:crypto';
import { emitWarning } from '../../core/input/checks';
import { Alarm } from '../../core/runtime/alarm';
import type { Clock } from '../../core/runtime/clock';
import { messageOf } from './unavailable';
import type { Timeouts } from './timeouts';

/** How the notifications of a store reach this process. */
export interface Line {
  /** The name of the store, for the warning. */
  readonly store: string;
  /** In ms: how long `listen` or a test notification may take, and the pauses after a test that has passed or failed. */
  readonly times: { readonly timeout: number; readonly afterSuccess: number; readonly afterFailure: number };
  hasWaiters(): boolean;
  /** Listens, unless it does. Resolves with `false` if no test is possible now. @param isRetry - after a pause without notifications */
  listen(isRetry: boolean): Promise<boolean>;
  /** Sends a notification to this process, on another connection than the one that listens. */
  send(text: string): Promise<unknown>;
  /** Called when a test has failed. Returns advice if the user should be warned. @param isRepeated - the last test has failed, too */
  onFailure(error: unknown, isRepeated: boolean): string | undefined;
  /** Called when notifications start or stop arriving. Some may have been lost, so all waiters must ask again. */
  onChange(): void;
}

/** The store has not answered in time, or a connection has ended before. */
export class Silence extends Error {}

/** This process listens, but does not receive what it has sent. */
export class NoEcho extends Silence {}

/**
 * Knows whether notifications arrive: while there are waiters, it listens, sends itself one, and waits for it. To listen proves nothing: a
 * proxy or a pooler may drop notifications, the user may not be allowed to send them, or the connection may die without an error.
 */
export class Notifications {
  /** Only changed here. */
  areWorking = false;
  /** Begins the text of each test notification. */
  readonly #prefix = `test ${randomUUID()} `;
  #sent = 0;
  #test: { readonly text: string; onEcho?: () => void; giveUp?: () => void } | undefined;
  readonly #nextTest: Alarm;
  #hasFailed = false;
  #hasWarned = false;
  #isClosed = false;

  constructor(
    private readonly line: Line,
    clock: Clock,
    private readonly timeouts: Timeouts,
  ) {
    this.#nextTest = new Alarm(clock).unref();
  }

  /** To be called whenever a claim has to wait. */
  start(): void {
    if (!this.#nextTest.isSet) void this.test();
  }

  /** Tests now, unless it does, and goes on for as long as there are waiters. */
  async test(isRetry = false): Promise<void> {
    if (this.#test || this.#isClosed) return;
    const { line } = this;
    const test = (this.#test = { text: this.#prefix + ++this.#sent });
    const late = `within ${line.times.timeout} ms`;
    try {
      const canTest = await this.#inTime(line.listen(isRetry), () => new Silence(`there was no answer ${late}`));
      if (canTest && this.#test === test) {
        const echo = Promise.all([
          new Promise<void>((resolve) => (this.#test!.onEcho = resolve)),
          line.send(test.text),
        ]);
        await this.#inTime(echo, () => new NoEcho(`a test notification did not arrive ${late}`));
      }
      if (this.#test === test) this.#rest(canTest);
    } catch (error) {
      if (this.#test === test) this.#fail(error);
    }
  }

  /** To be called with each notification. Returns whether it was one of a test, which is not for waiters. */
  isEcho(text: string): boolean {
    if (text === this.#test?.text) this.#test.onEcho?.();
    return text.startsWith(this.#prefix);
  }

  /** To be called when a connection has ended. What was tested before no longer counts. */
  onDisconnect(): void {
    if (this.#test) this.#fail(new Silence('the connection has ended during a test'));
    else if (this.#nextTest.isSet) this.#rest(false);
  }

  /** Ends the tests until the next `start`. */
  stop(): void {
    this.#endTest();
    this.#nextTest.stop();
    this.areWorking = false;
  }

  close(): void {
    this.#isClosed = true;
    this.stop();
  }

  #endTest(): void {
    this.#test?.giveUp?.();
    this.#test = undefined;
  }

  /** Until the next test. */
  #rest(areWorking: boolean): void {
    const { line } = this;
    this.#endTest();
    this.#nextTest.set(areWorking ? line.times.afterSuccess : line.times.afterFailure, () => {
      if (line.hasWaiters()) void this.test(!areWorking);
      else this.stop();
    });
    if (areWorking) this.#hasFailed = false;
    if (areWorking === this.areWorking) return;
    this.areWorking = areWorking;
    line.onChange();
  }

  #inTime<T>(answer: Promise<T>, late: () => Silence): Promise<T> {
    const givenUp = new Promise<never>((_, reject) => (this.#test!.giveUp = reject)); // or the timeout would keep the process alive
    return this.timeouts.limit(this.line.times.timeout, Promise.race([answer, givenUp]), late);
  }

  #fail(error: unknown): void {
    this.#rest(false);
    const advice = this.line.onFailure(error, this.#hasFailed);
    this.#hasFailed = true;
    if (advice === undefined || this.#hasWarned) return;
    this.#hasWarned = true;
    emitWarning(
      'NOTIFICATIONS',
      `Notifications from ${this.line.store} do not arrive (${messageOf(error)}), so waiters must poll for locks. ${advice}.`,
    );
  }
}
