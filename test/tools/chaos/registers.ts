/** A child process's request to read or write a register: a shared counter that reveals lost updates. */
export interface Access {
  /** `fenced` rejects a fencing token that is lower than the highest token it has seen. `open` ignores tokens. */
  readonly register: 'fenced' | 'open';
  readonly key: string;
  readonly token: string;
  /** The value to write. Absent for a read. */
  readonly value?: number;
}

interface Cell {
  value: number;
  writes: number;
  token: bigint;
}

/** The resources that the locks protect: counters that each critical section reads and then increments. */
export class Registers {
  /** How often a stale holder was refused. */
  refused = 0;
  readonly #cells = new Map<string, Cell>();

  /** Returns the register's value, or `undefined` if the token was rejected. */
  access({ register, key, token, value }: Access): number | undefined {
    const name = `${register}:${key}`;
    const cell = this.#cells.get(name) ?? { value: 0, writes: 0, token: -1n };
    this.#cells.set(name, cell);
    if (register === 'fenced') {
      if (BigInt(token) < cell.token) {
        this.refused++;
        return undefined;
      }
      cell.token = BigInt(token);
    }
    if (value !== undefined) {
      cell.value = value;
      cell.writes++;
    }
    return cell.value;
  }

  /** Counts the lost updates: writes that were overwritten by a holder that had not read them. */
  lost(register: Access['register']): number {
    const cells = [...this.#cells].filter(([name]) => name.startsWith(register));
    return cells.reduce((sum, [, { value, writes }]) => sum + writes - value, 0);
  }
}
