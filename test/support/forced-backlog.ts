// ZooKeeper's claims wait only behind 500 requests, which ordinary tests never send.
import { appendFileSync } from 'node:fs';
import { Backlog, type BacklogSession } from '../../lib/backends/zookeeper/backlog';

/** The name in the log after a claim has left the backlog, and has sent its requests. */
export const ADMISSION = 'admission';

const logFiles = new Set<string>();

/** Makes each claim of this process wait for all unanswered requests. @param logFile - see `WorkLog` */
export function forceBacklog(logFile: string): void {
  if (logFiles.has(logFile)) return;
  logFiles.add(logFile);

  Object.defineProperty(Backlog.prototype, 'isFull', {
    get(this: { readonly session: BacklogSession }) {
      const { requests } = this.session;
      return requests.isOver || requests.unanswered > 0;
    },
  });

  const { add } = Backlog.prototype;
  let isRecorded = false;
  Backlog.prototype.add = function (send) {
    return add.call(this, () => {
      if (!isRecorded) appendFileSync(logFile, `${ADMISSION}\n`);
      isRecorded = true;
      send();
    });
  };
}
