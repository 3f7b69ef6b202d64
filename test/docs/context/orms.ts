import type { LockService } from 'nestlock';
import type { DataSource } from 'typeorm';

export declare class Account {
  id: string;
  balance: number;
}
export declare const locks: LockService;
export declare const dataSource: DataSource;
export declare const id: string;
export declare const paymentId: string;
export declare const amount: number;

/** The part of Prisma's client that the examples use. */
export declare class PrismaService {
  $transaction<T>(work: (tx: { account: AccountDelegate }) => Promise<T>, options?: TransactionOptions): Promise<T>;
}
interface TransactionOptions {
  maxWait?: number;
  timeout?: number;
}
interface AccountDelegate {
  findUniqueOrThrow(query: { where: { id: number } }): Promise<{ balance: number }>;
  update(query: { where: { id: number }; data: { balance: number } }): Promise<unknown>;
}
