import type { LockService } from 'nestlock';
import type { DataSource } from 'typeorm';

export declare class Account {
  id: string;
  balance: number;
}
export declare class Payout {
  paymentId: string;
  accountId: string;
  amount: number;
  status: 'pending' | 'paid' | 'declined';
}
export declare const locks: LockService;
export declare const dataSource: DataSource;
export declare const id: string;
export declare const paymentId: string;
export declare const amount: number;

/** The part of Prisma's client that the examples use. */
export declare const prisma: {
  $transaction<T>(work: (tx: { account: AccountDelegate }) => Promise<T>, options?: { timeout: number }): Promise<T>;
};
interface AccountDelegate {
  findUniqueOrThrow(query: { where: { id: string } }): Promise<Account>;
  update(query: { where: { id: string }; data: Partial<Account> }): Promise<Account>;
}
