import type { LockService } from 'nestlock';

export declare const locks: LockService;
export declare function send(id: string): Promise<string>;
export declare function withOldLock<T>(id: string, work: () => Promise<T>): Promise<T>;
