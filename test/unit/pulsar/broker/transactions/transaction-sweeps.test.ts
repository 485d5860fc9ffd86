// The cleanup of abandoned transactions and obsolete records (T-05, T-37, T-38).
import type { MetadataStore } from 'pulsework/sqlite';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { minutes, seconds } from '../../../../../src/core/base/options.js';
import { SweepTimer } from '../../../../../src/pulsar/broker/transactions/sweep-timer.js';
import type { TransactionCoordinator } from '../../../../../src/pulsar/broker/transactions/transaction-coordinator.js';
import { transactionKey, type TransactionId } from '../../../../../src/core/message/transaction-id.js';
import { settlePromises } from '../../../../../src/testing/faults/fake-clock.js';
import { memoryMetadataStore } from '../../../../../src/stores/memory/memory-metadata-store.js';
import { Participant, WRITE, ackOn, faultyStore, worldOf, type World } from './transaction-kit.js';

const HOUR = { timeoutMs: minutes(60) };

let store: MetadataStore;
let world: World;
let coordinator: TransactionCoordinator;

beforeEach(async () => {
  store = memoryMetadataStore();
  await store.open();
  world = worldOf(store);
  coordinator = world.coordinator();
});

afterEach(() => coordinator.close());

async function stateOf(id: TransactionId): Promise<string | undefined> {
  return (await world.records.readHeader(transactionKey(id)))?.header.state;
}

async function eventCount(): Promise<number> {
  return (await world.records.eventsUntil(world.clock.now(), 10_000)).length;
}

/** Everything but the counters, which stay. */
async function recordPaths(): Promise<readonly string[]> {
  return (await store.scan({})).map(({ path }) => path).filter((path) => !path.startsWith('/txn/tc-seq/'));
}

describe("the coordinator's periodic sweep for timed-out transactions", () => {
  it('T-37: aborts overdue transactions every minute and notifies their participants', async () => {
    const early = await coordinator.newTransaction({ timeoutMs: 1 });
    const exact = await coordinator.newTransaction({ timeoutMs: minutes(1) });
    const late = await coordinator.newTransaction({ timeoutMs: minutes(1) + 1 });
    const participant = await new Participant(world.records, 'billing').start();
    await participant.acknowledge(transactionKey(early));
    await world.clock.advanceBy(minutes(1) - 1);
    expect(await Promise.all([early, exact, late].map(stateOf))).toEqual(['OPEN', 'OPEN', 'OPEN']);

    await world.clock.advanceBy(1);
    expect(await Promise.all([early, exact, late].map(stateOf))).toEqual(['ABORTED', 'ABORTED', 'OPEN']);
    expect([...participant.applied]).toEqual([[transactionKey(early), 'ABORTED']]);

    await world.clock.advanceBy(minutes(1));
    expect(await stateOf(late)).toBe('ABORTED');
  });

  it('compares deadlines correctly on a clock with fractions of a millisecond', async () => {
    const open = await coordinator.newTransaction(HOUR);
    await world.clock.advanceBy(0.5);
    const overdue = await coordinator.newTransaction({ timeoutMs: 10 });
    await world.clock.advanceBy(20);
    await coordinator.abortTimedOutTransactions();

    expect(await Promise.all([open, overdue].map(stateOf))).toEqual(['OPEN', 'ABORTED']);
  });

  it('T-05, T-37: does not fail when it races with a commit, and aborts the transaction only if the commit fails', async () => {
    for (let turns = 0; turns < 12; turns++) {
      const id = await coordinator.newTransaction({ timeoutMs: 1 });
      await world.clock.advanceBy(2);
      const committing = coordinator.end(id, 'commit');
      for (let turn = 0; turn < turns; turn++) await Promise.resolve();
      const [committed, swept] = await Promise.allSettled([
        committing,
        world.coordinator().abortTimedOutTransactions(),
      ]);

      expect(swept.status).toBe('fulfilled');
      expect(await stateOf(id)).toBe(committed.status === 'fulfilled' ? 'COMMITTED' : 'ABORTED');
    }
  });

  it('T-37: aborts hundreds of transactions while another coordinator also sweeps', async () => {
    await Promise.all(Array.from({ length: 603 }, () => coordinator.newTransaction({ timeoutMs: 1 })));
    await world.clock.advanceBy(5);
    await Promise.all([coordinator.abortTimedOutTransactions(), world.coordinator().abortTimedOutTransactions()]);

    expect(await world.records.open()).toEqual([]);
    expect(await world.records.ended({ state: 'ABORTED', untilMs: world.clock.now(), limit: 2_000 })).toHaveLength(603);
  });

  it('T-05: aborts overdue transactions from an earlier process at startup', async () => {
    const over = await coordinator.newTransaction({ timeoutMs: 10 });
    const open = await coordinator.newTransaction(HOUR);
    await coordinator.close();
    await world.clock.advanceBy(20);
    const restarted = world.coordinator();
    await restarted.start();

    expect(await Promise.all([over, open].map(stateOf))).toEqual(['ABORTED', 'OPEN']);
    expect(world.clock.pendingTimers).toEqual([minutes(1)]);
    await restarted.close();
  });
});

describe('transaction garbage collection', () => {
  it('T-37: runs every 5 minutes and deletes headers 15 minutes after the transaction ends', async () => {
    await coordinator.newTransaction(HOUR);
    const committed = await coordinator.newTransaction(HOUR);
    const aborted = await coordinator.newTransaction(HOUR);
    await world.clock.advanceBy(seconds(1));
    await coordinator.end(committed, 'commit');
    await coordinator.end(aborted, 'abort');
    await world.clock.advanceBy(minutes(15) - seconds(1));
    expect(await Promise.all([committed, aborted].map(stateOf))).toEqual(['COMMITTED', 'ABORTED']);

    await world.clock.advanceBy(minutes(5) - 1);
    expect(await Promise.all([committed, aborted].map(stateOf))).toEqual(['COMMITTED', 'ABORTED']);
    await world.clock.advanceBy(1);
    expect(await Promise.all([committed, aborted].map(stateOf))).toEqual([undefined, undefined]);
    await expect(coordinator.end(committed, 'commit')).rejects.toThrow('Transaction not found: (0,1)');
  });

  it("T-37: deletes a transaction's header exactly 15 minutes after the transaction ends, not 15 minutes after it begins", async () => {
    const id = await coordinator.newTransaction(HOUR);
    await world.clock.advanceBy(minutes(3));
    await coordinator.end(id, 'commit');
    await world.clock.advanceBy(minutes(15) - 1);
    await coordinator.collectGarbage();
    expect(await stateOf(id)).toBe('COMMITTED');

    await world.clock.advanceBy(1);
    await coordinator.collectGarbage();
    expect(await stateOf(id)).toBeUndefined();
  });

  it("T-37: keeps a transaction's header and resends its outcome while its write or ack records remain", async () => {
    const id = await coordinator.newTransaction(HOUR);
    const key = transactionKey(id);
    await world.records.appendOp(key, ackOn('billing'));
    await world.records.appendOp(key, WRITE);
    await coordinator.end(id, 'commit');
    for (let round = 0; round < 3; round++) {
      await world.clock.advanceBy(minutes(60));
      // Of the collections after 50, 55 and 60 minutes; earlier events are older than the retention.
      expect(await eventCount()).toBe(6);
      await coordinator.collectGarbage();
      expect(await eventCount()).toBe(8);
      expect(await stateOf(id)).toBe('COMMITTED');
    }
    for (const { path } of await world.records.opsOf(key)) await world.records.deleteOp(path);
    await coordinator.collectGarbage();

    expect(await stateOf(id)).toBeUndefined();
  });

  it("T-38: delivers a transaction's outcome to a participant that missed every notification", async () => {
    const id = await coordinator.newTransaction(HOUR);
    const participant = new Participant(world.records, 'billing');
    await participant.acknowledge(transactionKey(id));
    await coordinator.end(id, 'commit');
    await participant.start();
    await settlePromises();
    expect(participant.applied.size).toBe(0);

    await world.clock.advanceBy(minutes(5));
    expect([...participant.applied]).toEqual([[transactionKey(id), 'COMMITTED']]);
  });

  it('T-38: reports ABORTED to a subscription with a pending ack whose transaction header is missing', async () => {
    const participant = await new Participant(world.records, 'billing').start();
    await participant.acknowledge('0_99');
    await coordinator.collectGarbage();
    await settlePromises();

    expect([...participant.applied]).toEqual([['0_99', 'ABORTED']]);
    expect(await world.records.hasOps('0_99')).toBe(false);
  });

  it('deletes neither an open transaction nor its ack records', async () => {
    const id = await coordinator.newTransaction({ timeoutMs: minutes(600) });
    await world.records.appendOp(transactionKey(id), ackOn('billing'));
    await world.clock.advanceBy(minutes(300));

    expect(await stateOf(id)).toBe('OPEN');
    expect(await eventCount()).toBe(0);
    expect(await world.records.hasOps(transactionKey(id))).toBe(true);
  });

  it('deletes all records of more than a thousand ended transactions', async () => {
    const participant = await new Participant(world.records, 'billing').start();
    for (let at = 0; at < 1_050; at++) {
      const id = await coordinator.newTransaction(HOUR);
      await participant.acknowledge(transactionKey(id));
      await coordinator.end(id, at % 2 === 0 ? 'commit' : 'abort');
    }
    await participant.reconcile();
    expect((await recordPaths()).length).toBe(2_100);
    await world.clock.advanceBy(minutes(15));
    await Promise.all([coordinator.collectGarbage(), world.coordinator().collectGarbage()]);

    expect(await recordPaths()).toEqual([]);
  });
});

describe("the coordinator's timer for transaction timeout and garbage collection sweeps", () => {
  it("is not set before the first transaction begins, and stops a second after the last transaction's outcome is applied", async () => {
    await coordinator.start();
    expect(world.clock.pendingTimers).toEqual([]);
    const participant = await new Participant(world.records, 'billing').start();
    const id = await coordinator.newTransaction(HOUR);
    expect(world.clock.pendingTimers).toEqual([minutes(1)]);
    await participant.acknowledge(transactionKey(id));
    await world.clock.advanceBy(minutes(30));
    await coordinator.end(id, 'commit');
    expect(world.clock.pendingTimers).toEqual([seconds(1)]);
    await world.clock.advanceBy(seconds(1));

    expect(world.clock.pendingTimers).toEqual([]);
  });

  it('keeps running while a participant has not applied an outcome', async () => {
    const participant = new Participant(world.records, 'billing');
    const id = await coordinator.newTransaction(HOUR);
    await participant.acknowledge(transactionKey(id));
    await coordinator.end(id, 'commit');
    await world.clock.advanceBy(minutes(30));
    expect(world.clock.pendingTimers).toHaveLength(1);
    await participant.reconcile();
    await world.clock.advanceBy(minutes(1));

    expect(world.clock.pendingTimers).toEqual([]);
  });

  it("deletes an expired committed transaction's header once the next transaction restarts the idle timer", async () => {
    const first = await coordinator.newTransaction(HOUR);
    await coordinator.end(first, 'commit');
    await world.clock.advanceBy(minutes(60));
    expect(await stateOf(first)).toBe('COMMITTED');
    await coordinator.end(await coordinator.newTransaction(HOUR), 'commit');
    await world.clock.advanceBy(seconds(1));

    expect(await stateOf(first)).toBeUndefined();
    expect(world.clock.pendingTimers).toEqual([]);
  });

  it('starts after a failed newTransaction, whose header may have been written', async () => {
    const faulty = faultyStore(store, (call) => (call === 3 ? { kind: 'lose-answer' } : undefined));
    const failing = worldOf(faulty, world.clock).coordinator();
    await expect(failing.newTransaction({ timeoutMs: 10 })).rejects.toMatchObject({ code: 'BROKER_ERROR' });
    expect(await world.records.open()).toHaveLength(1);
    await world.clock.advanceBy(minutes(1));

    expect(await world.records.open()).toEqual([]);
    await failing.close();
  });

  it('is started for a new transaction whose header was still being written when the idle timer stopped', async () => {
    let goOn: () => void = () => undefined;
    const until = new Promise<void>((resolve) => (goOn = resolve));
    let isWaiting = false;
    const faulty = faultyStore(store, (_call, name) =>
      isWaiting && name === 'put' ? { kind: 'wait', until } : undefined,
    );
    const slow = worldOf(faulty, world.clock).coordinator();
    await slow.end(await slow.newTransaction(HOUR), 'commit');
    isWaiting = true;
    const making = slow.newTransaction(HOUR);
    await world.clock.advanceBy(seconds(2));
    goOn();
    await making;

    expect(world.clock.pendingTimers).toHaveLength(1);
    await slow.close();
  });

  it('stays scheduled if a sweep is requested during the check for remaining work', async () => {
    const answers: ((isNeeded: boolean) => void)[] = [];
    const timer = new SweepTimer({
      clock: world.clock,
      sweeps: [{ intervalMs: 100, run: () => Promise.resolve() }],
      isSweepNeeded: () => new Promise((resolve) => answers.push(resolve)),
      onFailed: () => undefined,
    });
    timer.scheduleSweeps();
    await world.clock.advanceBy(100);
    timer.scheduleSweeps();
    answers[0]?.(false);
    await settlePromises();
    expect(world.clock.pendingTimers).toEqual([100]);

    await world.clock.advanceBy(100);
    answers[1]?.(false);
    await settlePromises();
    expect(world.clock.pendingTimers).toEqual([]);
    await timer.close();
  });

  it('reports a failed sweep and keeps running', async () => {
    const failures: string[] = [];
    let isFailing = false;
    const faulty = faultyStore(store, () => (isFailing ? { kind: 'refuse' } : undefined));
    const failing = worldOf(faulty, world.clock).coordinator({
      onSweepFailed: ({ message }) => failures.push(message),
    });
    const id = await failing.newTransaction({ timeoutMs: 10 });
    isFailing = true;
    await world.clock.advanceBy(minutes(2));
    expect(failures).toHaveLength(2);
    expect(failures[0]).toContain('was refused');
    isFailing = false;
    await world.clock.advanceBy(minutes(1));

    expect(await stateOf(id)).toBe('ABORTED');
    await failing.close();
  });

  it('stops on close, even during a sweep', async () => {
    let goOn: () => void = () => undefined;
    const until = new Promise<void>((resolve) => (goOn = resolve));
    let isWaiting = false;
    const faulty = faultyStore(store, () => (isWaiting ? { kind: 'wait', until } : undefined));
    const slow = worldOf(faulty, world.clock).coordinator();
    await slow.newTransaction(HOUR);
    isWaiting = true;
    await world.clock.advanceBy(minutes(1));
    const closing = slow.close();
    goOn();
    await closing;

    expect(world.clock.pendingTimers).toEqual([]);
  });
});
