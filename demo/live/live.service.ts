import { ConflictException, Inject, Injectable, type MessageEvent, type OnModuleDestroy } from '@nestjs/common';
import { defer, distinctUntilChanged, map, type Observable, ReplaySubject, share, takeUntil, timer } from 'rxjs';
import type { Settings } from '../shop/settings';
import { ShopComparison } from './shop-comparison';

export const SETTINGS = Symbol('SETTINGS');

/** The minimum interval between page updates, in ms. */
const FRAME = 100;

/** The delay before a browser reconnects to an unavailable server, in ms. */
const RETRY = 1_000;

@Injectable()
export class LiveService implements OnModuleDestroy {
  readonly #shops = new ShopComparison();
  /**
   * Emits at shutdown, to complete the event streams. A `ReplaySubject` also completes the streams of browsers that reconnect during
   * the shutdown.
   */
  readonly #closing = new ReplaySubject<void>(1);
  #isClosing = false;
  #started: Promise<void> | undefined;
  #visited: Promise<void> | undefined;

  /**
   * Emits the page's state whenever the state changes. All visitors share one stream, which runs only while a visitor is
   * connected.
   */
  readonly views: Observable<MessageEvent> = defer(() => {
    // Start a sale for the first visitor, once the shops are running. A startup error is ignored here, because the page shows it.
    this.#visited ??= this.#started?.then(() => this.rush()).catch(() => {});
    return timer(0, FRAME);
  }).pipe(
    map(() => JSON.stringify(this.#shops.view())),
    distinctUntilChanged(),
    map((data) => ({ data, retry: RETRY })),
    takeUntil(this.#closing),
    share({ connector: () => new ReplaySubject(1) }),
  );

  constructor(@Inject(SETTINGS) private readonly settings: Settings) {}

  /** Starts the shops. The page is already available during the startup. */
  start(): Promise<void> {
    return (this.#started ??= this.#shops.start(this.settings));
  }

  /**
   * Starts a sale in both shops.
   *
   * @throws ConflictException during the startup or another sale
   */
  rush({ crash = false } = {}): void {
    if (!this.#shops.open) throw new ConflictException('The instances are starting, or a sale is in progress.');
    const rush = crash ? this.#shops.rushWithCrash() : this.#shops.rush();
    // Log a failed sale, except during a shutdown, which is expected to abort the sale.
    rush.catch((error: unknown) => this.#isClosing || console.error(error));
  }

  /** Completes the event streams, which would otherwise keep the server open, and stops the shops. */
  async onModuleDestroy(): Promise<void> {
    this.#isClosing = true;
    this.#closing.next();
    await this.#shops.close();
  }
}
