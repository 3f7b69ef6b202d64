import type { Socket } from 'node:net';
import { Connection, type StatementDetails } from '../database/database';
import { isPromisePool, type MysqlConnectionOfPool, type MysqlPool } from './client';
import { type MysqlResult, send } from './statement';

export class MysqlConnection extends Connection<MysqlConnectionOfPool> {
  /** The `reject` functions of running statements. Called on discard, because the driver may never call back. */
  readonly #running = new Set<(cause: Error) => void>();

  /**
   * @param hasPromises - whether critical sections receive a `mysql2/promise` connection instead of a
   *   callback-based one
   */
  constructor(
    client: MysqlConnectionOfPool,
    private readonly hasPromises: boolean,
  ) {
    super(client);
    this.stream?.ref?.();
  }

  asGiven(client: MysqlConnectionOfPool): unknown {
    return this.hasPromises ? client.promise() : client;
  }

  announce(event: 'acquire' | 'release', application: MysqlPool): void {
    const pool = isPromisePool(application) ? application.pool : application;
    (pool as Partial<NodeJS.EventEmitter>).emit?.(event, this.client);
  }

  get isBusy(): boolean | undefined {
    const client = this.client as { _command?: unknown };
    return '_command' in client ? Boolean(client._command) : undefined;
  }

  readonly query = (sql: string): Promise<readonly MysqlResult[]> => this.execute(sql);

  execute(sql: string, values?: StatementDetails['values']): Promise<readonly MysqlResult[]> {
    return new Promise((resolve, reject) => {
      if (this.failure) {
        reject(this.failure);
        return;
      }

      this.#running.add(reject);
      send(this.client, sql, values, (error, results) => {
        this.#running.delete(reject);
        if (error) reject(error);
        else resolve(results);
      });
    });
  }

  protected giveBack(isBroken: boolean): void {
    if (isBroken) {
      this.#close();
      return;
    }

    this.stream?.unref?.(); // idle connections do not keep the process alive
    this.client.release();
  }

  #close(): void {
    const cause = new Error('The connection was closed');
    const mayRunUserStatement = this.session !== undefined && this.isBusy;
    if (mayRunUserStatement && this.stream?.destroy) {
      // After `client.destroy`, the driver never calls back. After the loss of its socket, the driver rejects all
      // statements, and removes the connection from its pool.
      this.break(cause);
    } else {
      this.client.destroy();
      this.stream?.destroy?.(); // `client.destroy` only half-closes the socket, which a waiting server does not notice
      this.client.release();
    }

    for (const reject of this.#running) reject(cause);
  }

  protected get stream(): Partial<Socket> | undefined {
    return (this.client as { stream?: Partial<Socket> }).stream;
  }
}
