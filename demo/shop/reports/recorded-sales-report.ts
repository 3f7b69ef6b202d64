import { setTimeout as sleep } from 'node:timers/promises';
import { Inject, Injectable } from '@nestjs/common';
import { LockService } from 'nestlock';
import type { SalesReportService } from '../../../sample-app/src/reports/sales-report.service';
import { POD } from '../inventory-client/inventory.module';
import { InventoryClient } from '../inventory-client/inventory.client';
import { StockRepository } from '../../../sample-app/src/storage/stock.repository';

/** A run of the report, as stored in the inventory. */
export interface ReportRun {
  /** The scheduled time of the run, as a Unix timestamp in ms. */
  readonly tick: number;
  /** The name of the instance. */
  readonly pod: string;
  /** The time at which the run began, as a Unix timestamp in ms. */
  readonly began: number;
  readonly ended: number;
  readonly seatsSold: number;
}

/** How long the report takes, in ms. */
const WRITE_TIME = 400;

/** The interval of the sample app's `REPORT_CRON`, in ms. */
export const REPORT_INTERVAL = 2_000;

/** Replaces `SalesReportService`. Records each run in the inventory, so that the demo can count and draw the runs. */
@Injectable()
export class RecordedSalesReport implements Pick<SalesReportService, 'write'> {
  constructor(
    private readonly inventory: InventoryClient,
    private readonly stock: StockRepository,
    private readonly locks: LockService,
    @Inject(POD) private readonly pod: string,
  ) {}

  async write(): Promise<void> {
    const began = Date.now();
    // On a busy machine, a locked run can begin after the next tick, so its start does not identify its tick.
    const tick = this.locks.currentTick()?.scheduledAt ?? lastTickAt(began);
    const [sales] = await Promise.all([this.stock.sales(), sleep(WRITE_TIME)]);
    const seatsSold = sales.reduce((sum, { seats }) => sum + seats, 0);
    const run: ReportRun = { tick, pod: this.pod, began, ended: Date.now(), seatsSold };
    await this.inventory.post('runs', run);
  }

  runs(): Promise<ReportRun[]> {
    return this.inventory.get(['runs']);
  }
}

/** Rounds a time down to a tick. The added 50 ms allow for a cron timer that fires slightly early. */
function lastTickAt(time: number): number {
  return Math.floor((time + 50) / REPORT_INTERVAL) * REPORT_INTERVAL;
}
