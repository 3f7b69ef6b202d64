import { setClock, removeClockFiles } from './clock';
import { type Recipe, Server } from './server';

/** A server whose clock can be changed, provided that its command starts with the prefix from `movableClock`. */
export class ServerWithClock extends Server {
  constructor(
    recipe: Recipe,
    port: number,
    private readonly clockMoves: boolean,
  ) {
    super(recipe, port);
    if (clockMoves) setClock(this.folder, 0);
  }

  override async start(): Promise<void> {
    await super.start();
    if (this.clockMoves) removeClockFiles(this.pid);
  }

  /** Shifts the server's clock by `offset` ms from the real time. A negative offset sets it back. Requires `movableClock`. */
  setClock(offset: number): void {
    if (!this.clockMoves) throw new Error('Expected a server that was started with "movableClock"');
    setClock(this.folder, offset);
  }
}
