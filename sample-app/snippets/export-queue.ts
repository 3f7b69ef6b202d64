// Keeps a document locked from the export request until its BullMQ job completes.
// Register the queue `exports`, and add both classes to your providers.
//
// Nothing renews the lock while the job waits in the queue. If the job waits for longer than `ttl`, the lock expires,
// `resume` rejects with `LockLostError`, and the job fails without exporting. If `queue.add()` fails, the document
// stays locked until `ttl` has passed.
import { InjectQueue, Processor, WorkerHost } from '@nestjs/bullmq';
import { Injectable, Logger } from '@nestjs/common';
import type { Job, Queue } from 'bullmq';
import { type Lock, LockService } from 'nestlock';

const ttl = '10m'; // longer than a job waits in the queue, and than the delay between attempts

@Injectable()
export class ExportService {
  constructor(
    private readonly locks: LockService,
    @InjectQueue('exports') private readonly queue: Queue,
  ) {}

  async start(id: string) {
    const lock = await this.locks.acquire(`document:${id}`);
    try {
      const ticket = await this.locks.detach(lock, { ttl });
      return await this.queue.add('export', { id, ticket }, { attempts: 3, backoff: 5_000 });
    } finally {
      await lock.release(); // has an effect only if detach() has failed
    }
  }
}

@Processor('exports')
export class ExportProcessor extends WorkerHost {
  constructor(private readonly locks: LockService) {
    super();
  }

  async process(job: Job<{ id: string; ticket: string }>) {
    const lock = await this.locks.resume(job.data.ticket);
    try {
      await this.export(job.data.id, lock);
    } catch (error) {
      const isLast = job.attemptsMade + 1 >= (job.opts.attempts ?? 1);
      if (isLast) await lock.release();
      else await this.locks.detach(lock, { ttl }); // keeps the lock for the next attempt
      throw error;
    }
    await lock.release();
  }

  /** Exports the document. Replace the body with your own work, and stop when `signal` aborts. */
  private async export(id: string, { signal }: Lock) {
    signal.throwIfAborted();
    Logger.log(`Exporting document ${id}`);
  }
}
