// The states of a lease, and the facts that it gives to the rule for starting a step.
import { describe, expect, it, vi } from 'vitest';
import { sleep } from '../../../../../src/core/base/async/waits.js';
import { FakeClock } from '../../../../../src/testing.js';
import { memoryWorkflowStore } from '../../../../../src/workflow.js';
import { WorkflowRecords } from '../../../../../src/workflow/storage/workflow-records.js';
import { Lease } from '../../../../../src/workflow/worker/leased/lease.js';
import { LeapingClock } from '../../../../support/workflow/leaping-clock.js';
import { storeWith } from '../../../../support/workflow/store-with.js';
import { workerParts } from '../../../../support/workflow/worker-parts.js';

const KEY = { name: 'main', id: 'a' };
const LEASE_MS = 30_000;
const HEARTBEAT_MS = 10_000;
const NEVER_MS = 2 ** 40;
const LEASE_LOST = expect.objectContaining({ code: 'WORKFLOW_LEASE_LOST' }) as Error;

/** `time` advances with punctual timers. A leap of `clock` is a stall. */
async function unacquiredLease(heartbeatMs = HEARTBEAT_MS) {
  const time = new FakeClock(0);
  const clock = new LeapingClock(time);
  const memory = memoryWorkflowStore();
  await memory.open();
  await memory.start(KEY, { version: 1, seed: 'seed', input: null, attributes: {} }, clock.now());
  const renewals = { count: 0, answerMs: 0, fails: false };
  const store = storeWith(memory, {
    renew: async (key, epoch, request) => {
      renewals.count += 1;
      if (renewals.fails) throw new Error('the store is down');
      const answer = await memory.renew(key, epoch, request);
      await sleep(clock, renewals.answerMs);
      return answer;
    },
  });
  const deps = {
    ...workerParts(WorkflowRecords.of(store, { clock }), clock),
    leaseMs: LEASE_MS,
    heartbeatMs,
    registered: [{ name: KEY.name, version: 1 }],
  };
  const onNews = vi.fn<() => void>();
  const takeOver = () => memory.acquire(KEY, { owner: 'other', nowMs: clock.now() + LEASE_MS, leaseMs: LEASE_MS });
  return { lease: new Lease(KEY, deps, onNews), time, clock, renewals, onNews, takeOver };
}

async function activeLease(heartbeatMs = HEARTBEAT_MS) {
  const parts = await unacquiredLease(heartbeatMs);
  await parts.lease.acquire(undefined, false);
  return parts;
}

/** The first renewal has just been answered. */
async function renewedLease(answerMs: number) {
  const parts = await activeLease();
  parts.renewals.answerMs = answerMs;
  await parts.time.advanceBy(HEARTBEAT_MS + answerMs);
  return parts;
}

describe('the states of a lease', () => {
  it('a lease that the store has not granted is neither held nor renewed', async () => {
    const { lease, time, renewals, takeOver } = await unacquiredLease();
    await takeOver();
    expect(await lease.acquire(undefined, false)).toBeUndefined();
    await time.advanceBy(LEASE_MS);
    expect(lease.isHeld).toBe(false);
    expect(() => lease.awaitRenewal()).toThrow(LEASE_LOST);
    expect(renewals.count).toBe(0);
  });

  it('an active lease is renewed at each heartbeat', async () => {
    const { lease, time, renewals, onNews } = await activeLease();
    await time.advanceBy(4 * HEARTBEAT_MS);
    expect(renewals.count).toBe(4);
    expect(lease.isHeld).toBe(true);
    expect(onNews).not.toHaveBeenCalled();
  });

  it('an active lease that expires during a stall is held again after a renewal', async () => {
    const { lease, time, clock } = await activeLease();
    clock.leap(2 * LEASE_MS);
    expect(lease.isHeld).toBe(false);
    const renewal = lease.awaitRenewal();
    await time.advanceBy(0);
    await renewal;
    expect(lease.isHeld).toBe(true);
    expect(lease.lateRenewalCount).toBe(1);
  });

  it('an active lease is lost when a renewal finds another owner', async () => {
    const { lease, time, onNews, takeOver } = await activeLease();
    await takeOver();
    await time.advanceBy(HEARTBEAT_MS);
    expect(lease.isHeld).toBe(false);
    expect(onNews).toHaveBeenCalledOnce();
    expect(time.pendingTimers).toEqual([]);
  });

  it('an active lease is lost at its expiry if the renewal hangs', async () => {
    const { time, renewals, onNews } = await activeLease();
    renewals.answerMs = NEVER_MS;
    await time.advanceBy(LEASE_MS - 1);
    expect(onNews).not.toHaveBeenCalled();
    await time.advanceBy(1);
    expect(onNews).toHaveBeenCalledOnce();
  });

  it('a stopped lease is held until it expires, and ignores a renewal that was in flight', async () => {
    const { lease, time, renewals, onNews } = await activeLease();
    renewals.answerMs = LEASE_MS;
    await time.advanceBy(HEARTBEAT_MS);
    lease.stopRenewing();
    await time.advanceBy(LEASE_MS - HEARTBEAT_MS - 1);
    expect(lease.isHeld).toBe(true);
    await time.advanceBy(1);
    expect(lease.isHeld).toBe(false);
    await time.advanceBy(LEASE_MS);
    expect(renewals.count).toBe(1);
    expect(lease.lateRenewalCount).toBe(0);
    expect(onNews).not.toHaveBeenCalled();
  });

  it('a stopped lease is lost when its owner waits for a renewal', async () => {
    const { lease, renewals } = await activeLease();
    lease.stopRenewing();
    expect(() => lease.awaitRenewal()).toThrow(LEASE_LOST);
    expect(lease.isHeld).toBe(false);
    expect(renewals.count).toBe(0);
  });

  it('a lost lease stays lost, and reports the loss once', async () => {
    const { lease, time, renewals, onNews } = await activeLease();
    lease.markLost();
    lease.stopRenewing();
    expect(lease.isHeld).toBe(false);
    lease.markLost();
    await time.advanceBy(HEARTBEAT_MS);
    expect(() => lease.assertHeld()).toThrow(LEASE_LOST);
    expect(renewals.count).toBe(0);
    expect(onNews).toHaveBeenCalledOnce();
  });

  it('a lease that is lost during its acquisition is never held, but is renewed until it is stopped', async () => {
    const { lease, time, renewals } = await unacquiredLease();
    const acquiring = lease.acquire(undefined, false);
    lease.markLost();
    expect(await acquiring).toBeDefined();
    expect(lease.isHeld).toBe(false);
    expect(() => lease.awaitRenewal()).toThrow(LEASE_LOST);
    await time.advanceBy(HEARTBEAT_MS);
    const firstCount = renewals.count;
    await time.advanceBy(HEARTBEAT_MS);
    expect(renewals.count).toBeGreaterThan(firstCount);
    lease.stopRenewing();
    expect(lease.isHeld).toBe(false);
    expect(time.pendingTimers).toEqual([]);
  });
});

describe('the steps that a lease allows', () => {
  it('a stall that uses up half of the lease makes a step wait for a renewal', async () => {
    const { lease, time, clock } = await activeLease();
    clock.leap(LEASE_MS / 2 - 1);
    expect(lease.allowsStep).toBe(true);
    clock.leap(1);
    expect(lease.allowsStep).toBe(false);
    await time.advanceBy(0);
    expect(lease.allowsStep).toBe(true);
  });

  it('a step needs half of the lease even if the heartbeats are frequent', async () => {
    const { lease, clock } = await activeLease(1_000);
    clock.leap(LEASE_MS / 2 - 1);
    expect(lease.allowsStep).toBe(true);
    clock.leap(1);
    expect(lease.allowsStep).toBe(false);
  });

  it('a step waits for a renewal that is in flight but not slow', async () => {
    const { lease, time, clock, renewals } = await activeLease();
    renewals.answerMs = NEVER_MS;
    clock.leap(LEASE_MS / 2);
    await time.advanceBy(1);
    expect(renewals.count).toBe(1);
    expect(lease.allowsStep).toBe(false);
  });

  it('a slow renewal allows steps until the lease expires, even after a stall', async () => {
    const { lease, time, clock, renewals } = await activeLease();
    renewals.answerMs = NEVER_MS;
    await time.advanceBy(LEASE_MS / 2);
    clock.leap(LEASE_MS / 2 - 1);
    expect(lease.allowsStep).toBe(true);
    clock.leap(1);
    expect(lease.allowsStep).toBe(false);
  });

  it('a failed renewal counts as slow before the next one begins', async () => {
    const { lease, time, renewals } = await activeLease();
    renewals.fails = true;
    await time.advanceBy(LEASE_MS / 2);
    expect(renewals.count).toBe(1);
    expect(lease.allowsStep).toBe(true);
  });

  // The next heartbeat comes 10 s after the answer. A leap beyond it is a stall.
  it.each([
    { name: 'a delayed renewal and no stall', answerMs: 6_000, leapMs: 10_999, allowsStep: true },
    { name: 'a delayed renewal and a stall', answerMs: 6_000, leapMs: 11_000, allowsStep: false },
  ])('less than half of the lease is left after $name', async ({ answerMs, leapMs, allowsStep }) => {
    const { lease, clock } = await renewedLease(answerMs);
    clock.leap(leapMs);
    expect(lease.isHeld).toBe(true);
    expect(lease.allowsStep).toBe(allowsStep);
  });

  it('a delayed renewal still counts while the next one is in flight', async () => {
    const { lease, time, renewals } = await renewedLease(6_000);
    await time.advanceBy(HEARTBEAT_MS + 1);
    expect(renewals.count).toBe(2);
    expect(lease.allowsStep).toBe(true);
  });

  it('a stall before a delayed renewal no longer counts', async () => {
    const { lease, time, clock, renewals } = await activeLease();
    renewals.answerMs = 6_000;
    clock.leap(LEASE_MS / 2);
    await time.advanceBy(6_000);
    clock.leap(HEARTBEAT_MS);
    expect(lease.allowsStep).toBe(true);
  });

  it('half of the lease is too little before any renewal was delayed or slow', async () => {
    const { lease, time, clock } = await unacquiredLease();
    const acquiring = lease.acquire(undefined, false);
    clock.leap(LEASE_MS / 2);
    await acquiring;
    expect(lease.isHeld).toBe(true);
    expect(lease.allowsStep).toBe(false);
    await time.advanceBy(HEARTBEAT_MS);
    expect(lease.allowsStep).toBe(true);
  });

  it('a stall between two readings of the clock counts against the lease', async () => {
    const { lease, clock } = await renewedLease(6_000);
    const beforeStallMs = clock.now();
    clock.leap(LEASE_MS);
    vi.spyOn(clock, 'now').mockReturnValueOnce(beforeStallMs);
    expect(lease.allowsStep).toBe(false);
  });

  it('an expired lease allows a step while its expiry is suspended', async () => {
    const { lease, clock } = await activeLease();
    lease.suspendExpiry();
    clock.leap(LEASE_MS);
    expect(lease.allowsStep).toBe(true);
  });

  it('an expired lease allows a step while its expiry is suspended twice', async () => {
    const { lease, clock } = await activeLease();
    lease.suspendExpiry();
    lease.suspendExpiry();
    clock.leap(LEASE_MS);
    expect(lease.allowsStep).toBe(true);
  });

  it('a stopped lease allows steps while more than half of it is left', async () => {
    const { lease, time } = await activeLease();
    lease.stopRenewing();
    await time.advanceBy(LEASE_MS / 2 - 1);
    expect(lease.allowsStep).toBe(true);
    await time.advanceBy(1);
    expect(lease.allowsStep).toBe(false);
  });

  it('a lease that is lost during its acquisition allows no step', async () => {
    const { lease } = await unacquiredLease();
    const acquiring = lease.acquire(undefined, false);
    lease.markLost();
    await acquiring;
    expect(lease.allowsStep).toBe(false);
  });

  it('a lost lease allows no step', async () => {
    const { lease } = await activeLease();
    lease.markLost();
    expect(lease.allowsStep).toBe(false);
  });
});
