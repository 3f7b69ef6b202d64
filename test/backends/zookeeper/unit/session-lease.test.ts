import { SessionLease } from '../../../../lib/backends/zookeeper/session-lease';
import { provableUntil } from '../../../../lib/core/backend';

const TIMEOUT = 10_000;

describe('the proven lifetime of a ZooKeeper session', () => {
  let lease: SessionLease;

  beforeEach(() => {
    lease = new SessionLease();
  });

  /** Records heartbeats that are sent at these times, and are each acknowledged after 10 ms. */
  function beat(...times: number[]): void {
    for (const time of times) lease.written(time, time + 10);
  }

  it('has not begun before the session is created', () => {
    expect(lease.validUntil).toBe(-Infinity);
  });

  it('counts from the request that created the session', () => {
    lease.created(1_000, TIMEOUT);
    expect(lease.validUntil).toBe(provableUntil(1_000, TIMEOUT));
  });

  it('is not extended by a single acknowledged write, of which the leader may never have heard', () => {
    lease.created(0, TIMEOUT);
    beat(5_000);
    expect(lease.validUntil).toBe(provableUntil(0, TIMEOUT));
  });

  it('is extended when a later write proves that the leader has heard of an earlier one', () => {
    lease.created(0, TIMEOUT);
    beat(5_000, 9_000);
    expect(lease.validUntil).toBe(provableUntil(5_000, TIMEOUT));
  });

  it('is not extended by a write too soon after the one before', () => {
    lease.created(0, TIMEOUT);
    beat(5_000, 7_900);
    expect(lease.validUntil).toBe(provableUntil(0, TIMEOUT));
  });

  it('depends on the time from the answer to one write to the sending of the next', () => {
    lease.created(0, TIMEOUT);
    lease.written(5_000, 8_000);
    lease.written(9_000, 9_010);
    expect(lease.validUntil).toBe(provableUntil(0, TIMEOUT));
    lease.written(11_000, 11_010);
    expect(lease.validUntil).toBe(provableUntil(5_000, TIMEOUT));
  });

  it('has nearly half of the timeout left, or more, with a heartbeat every sixth of it', () => {
    lease.created(0, TIMEOUT);
    for (let time = 0; time < 100_000; time += TIMEOUT / 6) {
      expect(lease.validUntil - time).toBeGreaterThan(TIMEOUT * 0.48);
      beat(time);
    }
  });

  it('never gets shorter', () => {
    lease.created(5_000, TIMEOUT);
    lease.resumed(1_000, TIMEOUT);
    beat(6_000);
    expect(lease.validUntil).toBe(provableUntil(5_000, TIMEOUT));
  });

  describe('on another connection', () => {
    it('is extended from the reconnection on, but only by a write after it', () => {
      lease.created(0, TIMEOUT);
      lease.resumed(4_000, TIMEOUT);
      expect(lease.validUntil).toBe(provableUntil(0, TIMEOUT));
      beat(4_500);
      expect(lease.validUntil).toBe(provableUntil(4_000, TIMEOUT));
    });

    it('is not extended by a write on the previous connection', () => {
      lease.created(0, TIMEOUT);
      beat(5_000);
      lease.resumed(4_000, TIMEOUT);
      beat(9_000);
      expect(lease.validUntil).toBe(provableUntil(4_000, TIMEOUT));
    });

    it('uses the timeout that the server grants now', () => {
      lease.created(0, TIMEOUT);
      lease.resumed(4_000, 5_000);
      beat(6_000, 8_000);
      expect(lease.validUntil).toBe(provableUntil(6_000, 5_000));
    });
  });
});
