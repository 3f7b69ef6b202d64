import { ConflictException, Inject, Injectable, type MessageEvent, type OnModuleDestroy } from '@nestjs/common';
import { defer, distinctUntilChanged, map, type Observable, ReplaySubject, share, takeUntil, timer } from 'rxjs';
import type { Settings } from '../settings';
import { Shops } from './shops';

export const SETTINGS = Symbol('SETTINGS');

/** How often the page may change, in ms. */
const FRAME = 100;

/** How soon a browser looks for a server that is away, in ms. */
const RETRY = 1_000;

@Injectable()
export class LiveService implements OnModuleDestroy {
  readonly #shops = new Shops();
  /** Also ends the streams that begin later: browsers connect again while the shops close. */
  readonly #closing = new ReplaySubject<void>(1);
  #isClosing = false;
  #started: Promise<void> | undefined;
  #visited: Promise<void> | undefined;

  /** What the page shows, whenever it changes. All visitors see the same, and without them, nothing is computed. */
  readonly views: Observable<MessageEvent> = defer(() => {
    this.#visited ??= this.#started?.then(() => this.rush()).catch(() => {}); // the page shows why
    return timer(0, FRAME);
  }).pipe(
    map(() => JSON.stringify(this.#shops.view())),
    distinctUntilChanged(),
    map((data) => ({ data, retry: RETRY })),
    takeUntil(this.#closing),
    share({ connector: () => new ReplaySubject(1) }),
  );

  constructor(@Inject(SETTINGS) private readonly settings: Settings) {}

  /** Starts the shops. The page can be seen meanwhile. */
  start(): Promise<void> {
    return (this.#started ??= this.#shops.start(this.settings));
  }

  /** @throws ConflictException during a rush */
  rush({ crash = false } = {}): void {
    if (!this.#shops.open) throw new ConflictException('The instances are starting, or a sale is in progress.');
    const rush = crash ? this.#shops.rushWithCrash() : this.#shops.rush();
    rush.catch((error: unknown) => this.#isClosing || console.error(error)); // the end interrupts it
  }

  /** An open page would keep the server from closing. */
  async onModuleDestroy(): Promise<void> {
    this.#isClosing = true;
    this.#closing.next();
    await this.#shops.close();
  }
}
