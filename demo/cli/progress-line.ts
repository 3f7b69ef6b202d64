/** How often a new line is printed if lines cannot be overwritten, in ms. */
const INTERVAL = 1_000;

/** Shows the progress. Overwrites one line on a terminal, and prints a new line periodically elsewhere. */
export class Progress {
  private shownAt = -Infinity;
  private last = '';

  constructor(private readonly output: NodeJS.WriteStream = process.stdout) {}

  update(text: string): void {
    this.last = text;
    // Truncate the text, because a wrapped line cannot be overwritten.
    if (this.output.isTTY) this.output.write(`\r\u001b[K${text.slice(0, this.output.columns - 1)}`);
    else if (performance.now() - this.shownAt >= INTERVAL) this.line(text);
  }

  /** Completes the line with `text`, or with the last update. */
  done(text = this.last): void {
    if (this.output.isTTY) this.output.write(`\r\u001b[K${text}\n`);
    else this.line(text);
    this.shownAt = -Infinity;
  }

  private line(text: string): void {
    this.shownAt = performance.now();
    this.output.write(`${text}\n`);
  }
}
