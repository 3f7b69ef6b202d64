import { randomUUID } from 'node:crypto';
import { emitWarning } from '../../core/input/checks';
import { Alarm } from '../../core/runtime/alarm';
import type { Clock } from '../../core/runtime/clock';
import { messageOf } from './unavailable';
import type { Timeouts } from './timeouts';

/** The store-specific transport that delivers notifications to this process. */
export interface NotificationTransport {
  /** The name of the store, for the warning. */
  readonly store: string;
  /**
   * `timeout` limits `listen` and the wait for a test notification. The other two are the delays before the next test.
   * All in ms.
   */
  readonly times: { readonly timeout: number; readonly afterSuccess: number; readonly afterFailure: number };
  hasWaiters(): boolean;
  /**
   * Subscribes to notifications, unless already subscribed.
   * Resolves with `false` if a test notification cannot be sent now.
   *
   * @param isRetry - whether this call follows a period in which notifications did not work
   */
  listen(isRetry: boolean): Promise<boolean>;
  /** Sends a notification to this process, over a different connection from the subscribed one. */
  send(text: string): Promise<unknown>;
  /**
   * Handles a failed delivery test. Returns advice if the user should be warned.
   *
   * @param isRepeated - whether the last test failed too
   */
  onFailure(error: unknown, isRepeated: boolean): string | undefined;
  /** Called when notifications start or stop arriving. Some may have been lost, so all waiters must retry. */
  onChange(): void;
}

/** The store did not respond in time, or the connection closed before the response arrived. */
export class NoResponseError extends Error {}

/** This process is subscribed, but did not receive its own test notification. */
export class NoEchoError extends NoResponseError {}

/**
 * Monitors whether notifications arrive. While there are waiters, it subscribes, sends itself a test notification and
 * waits for it. A successful subscription proves nothing: a proxy or pooler may drop notifications, the user may lack
 * the permission to send them, or the connection may die without an error.
 */
export class Notifications {
  /** Whether the last test notification arrived. Read-only outside this class. */
  areWorking = false;
  /** The prefix of this instance's test notifications. */
  readonly #prefix = `test ${randomUUID()} `;
  #sent = 0;
  #test: { readonly text: string; onEcho?: () => void; abort?: () => void } | undefined;
  readonly #nextTest: Alarm;
  /** Whether the last test failed. Read-only outside this class. */
  hasFailed = false;
  #hasWarned = false;
  #isClosed = false;

  constructor(
    private readonly transport: NotificationTransport,
    clock: Clock,
    private readonly timeouts: Timeouts,
  ) {
    this.#nextTest = new Alarm(clock).unref();
  }

  /** Starts sending test notifications, unless a test is already scheduled. Call it whenever a claim has to wait. */
  start(): void {
    if (!this.#nextTest.isSet) void this.test();
  }

  /**
   * Tests whether notifications arrive, unless a test is in progress.
   * Repeats the test periodically while there are waiters.
   */
  async test(isRetry = false): Promise<void> {
    if (this.#test || this.#isClosed) return;
    const { transport } = this;
    this.#sent++;
    const test = { text: this.#prefix + this.#sent };
    this.#test = test;

    const late = `within ${transport.times.timeout} ms`;
    const noResponse = (): NoResponseError => new NoResponseError(`there was no answer ${late}`);
    try {
      const canTest = await this.#withTimeout(transport.listen(isRetry), noResponse);
      if (canTest && this.#test === test) {
        const { promise: echo, resolve: onEcho } = Promise.withResolvers<void>();
        this.#test.onEcho = onEcho;

        // A stalled store says nothing about notifications.
        await this.#withTimeout(transport.send(test.text), noResponse);
        if (this.#test !== test) return;
        await this.#withTimeout(echo, () => new NoEchoError(`a test notification did not arrive ${late}`));
      }

      if (this.#test === test) this.#scheduleNextTest(canTest);
    } catch (error) {
      if (this.#test === test) this.#fail(error);
    }
  }

  /**
   * Returns whether a notification is one of this instance's tests, which waiters must ignore.
   * Call it for every notification.
   */
  isEcho(text: string): boolean {
    if (text === this.#test?.text) this.#test.onEcho?.();
    return text.startsWith(this.#prefix);
  }

  /** Treats notifications as not working until the next successful test. Call it when a connection closes. */
  onDisconnect(): void {
    if (this.#test) this.#fail(new NoResponseError('the connection has ended during a test'));
    else if (this.#nextTest.isSet) this.#scheduleNextTest(false);
  }

  /** Stops sending test notifications until the next `start`. */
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
    this.#test?.abort?.();
    this.#test = undefined;
  }

  /** Records the test result, and schedules the next test. */
  #scheduleNextTest(areWorking: boolean): void {
    const { transport } = this;
    this.#endTest();

    const delay = areWorking ? transport.times.afterSuccess : transport.times.afterFailure;
    this.#nextTest.set(delay, () => {
      if (transport.hasWaiters()) void this.test(!areWorking);
      else this.stop();
    });

    if (areWorking) this.hasFailed = false;
    if (areWorking === this.areWorking) return;
    this.areWorking = areWorking;
    transport.onChange();
  }

  #withTimeout<T>(answer: Promise<T>, late: () => NoResponseError): Promise<T> {
    // Aborting the test also cancels its timeout, which would otherwise keep the process alive.
    const { promise: aborted, reject: abort } = Promise.withResolvers<never>();
    this.#test!.abort = abort;
    return this.timeouts.limit(this.transport.times.timeout, Promise.race([answer, aborted]), late);
  }

  #fail(error: unknown): void {
    this.#scheduleNextTest(false);
    const advice = this.transport.onFailure(error, this.hasFailed);
    this.hasFailed = true;

    if (advice === undefined || this.#hasWarned) return;
    this.#hasWarned = true;
    emitWarning(
      'NOTIFICATIONS',
      `Notifications from ${this.transport.store} do not arrive (${messageOf(error)}), ` +
        `so waiters must poll for locks. ${advice}.`,
    );
  }
}
