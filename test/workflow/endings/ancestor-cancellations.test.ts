// How long the overdue timer of a child waits for the cancellation of an ancestor.
import { minutes, seconds } from 'pulsework';
import { FakeClock } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { workflowKeyString } from '../../../src/workflow/events/workflow-ids.js';
import { AncestorCancellations } from '../../../src/workflow/worker/running/ancestor-cancellations.js';

interface Ancestor {
  readonly run?: number;
  /** All times count from the start of the worker. */
  readonly cancelledMs?: number;
  readonly isDetached?: boolean;
  readonly leftMs?: number;
  readonly parent?: string;
}

interface Outage {
  readonly hasQueuedCalls?: boolean;
  readonly isOtherService?: boolean;
  readonly barrierDelayMs?: number;
  readonly endedMs?: number;
  readonly failedReads?: number;
}

const CREATED_MS = -minutes(10);
const parentNamed = (id: string) => ({ name: 'order', id, run: 1, at: 0 });

function worker(ancestors: Readonly<Record<string, Ancestor>>, outage: Outage = {}) {
  const clock = new FakeClock();
  const zeroMs = clock.now();
  const child = { name: 'bill', id: 'child', createdMs: zeroMs + CREATED_MS, parent: parentNamed('parent') };
  const [reads, warnings]: [string[], string[]] = [[], []];
  async function readCancellation({ id }: { readonly id: string }) {
    if (reads.push(id) <= (outage.failedReads ?? 0)) throw new Error('the database is down');
    if (ancestors[id] === undefined) return undefined;
    const { run = 1, cancelledMs, isDetached, leftMs, parent } = ancestors[id];
    return {
      run,
      createdMs: child.createdMs,
      cancelledMs: cancelledMs === undefined ? undefined : zeroMs + cancelledMs,
      detachedCommands: new Set(isDetached ? [0] : []),
      leftMsByChild: new Map(leftMs === undefined ? [] : [[workflowKeyString(child), zeroMs + leftMs]]),
      parent: parent && parentNamed(parent),
    };
  }
  const cancellations = new AncestorCancellations({
    clock,
    logger: { warn: (message: string) => void warnings.push(message) },
    records: { quiet: { runs: { readCancellation } } },
    queuedCalls: {
      mayExistFor: () => outage.hasQueuedCalls ?? false,
      check: async () => outage.barrierDelayMs,
      // The start of the worker counts as the end of an outage.
      lastOutageMs: zeroMs + (outage.endedMs ?? 0),
    },
    newest: () => (outage.isOtherService ? undefined : {}),
  } as never);
  return {
    clock,
    reads,
    warnings,
    needsCheck: (lateMs: number) => cancellations.needsCheck(child.parent, clock.now() - lateMs),
    delayedUntilMs: async (dueMs = -1) => (await cancellations.delayedUntilMs(child as never, zeroMs + dueMs)) - zeroMs,
  };
}

it.each<[number, Outage, boolean]>([
  [999, {}, false],
  [1_000, {}, true],
  [0, { hasQueuedCalls: true }, true],
  [-1, { hasQueuedCalls: true }, false],
  [0, { hasQueuedCalls: true, isOtherService: true }, false],
])('a timer that is %i ms late after the outage %j reads the ancestors: %s', (lateMs, outage, needsCheck) => {
  expect(worker({}, outage).needsCheck(lateMs)).toBe(needsCheck);
});

const CANCELLED = { cancelledMs: -minutes(5) };
const [NO_DELAY, MINUTE] = [-Infinity, minutes(1)];

it.each<[string, Record<string, Ancestor>, number, Outage?]>([
  ['runs', { parent: {} }, NO_DELAY],
  ['is gone', {}, NO_DELAY],
  ['was cancelled before the worker started', { parent: CANCELLED }, MINUTE],
  ['was cancelled during a store outage', { parent: CANCELLED }, MINUTE + 5, { endedMs: 5 }],
  ['started the child in its cleanup', { parent: { cancelledMs: CREATED_MS } }, NO_DELAY],
  ['was cancelled, but has detached the child', { parent: { ...CANCELLED, isDetached: true } }, NO_DELAY],
  ['was cancelled in a later run', { parent: { ...CANCELLED, run: 2 } }, NO_DELAY],
  ['was replaced, and has left the child', { parent: { run: 2, leftMs: -1 } }, MINUTE],
  ['has a cancelled parent', { parent: { parent: 'top' }, top: CANCELLED }, MINUTE],
  [
    'has a cancelled parent, but has detached the child',
    { parent: { parent: 'top', isDetached: true }, top: CANCELLED },
    NO_DELAY,
  ],
  ['may have a queued cancellation', { parent: {} }, seconds(1), { hasQueuedCalls: true, barrierDelayMs: 20 }],
  ['has received its queued calls', { parent: {} }, NO_DELAY, { hasQueuedCalls: true }],
  [
    'belongs to another service',
    { parent: {} },
    NO_DELAY,
    { hasQueuedCalls: true, barrierDelayMs: 20, isOtherService: true },
  ],
  ['is its own ancestor', { parent: { parent: 'parent' } }, NO_DELAY],
])('the timer of a child whose parent %s', async (_, ancestors, untilMs, outage) => {
  expect(await worker(ancestors, outage).delayedUntilMs()).toBe(untilMs);
});

it.each([
  [MINUTE - 1, MINUTE],
  [MINUTE, NO_DELAY],
])('%i ms after the start of the worker, the timer waits until %d', async (ms, untilMs) => {
  const { clock, delayedUntilMs } = worker({ parent: CANCELLED });
  await clock.advanceBy(ms);

  expect(await delayedUntilMs()).toBe(untilMs);
});

it('one read of the parent serves only the timers that were due by then', async () => {
  const { reads, delayedUntilMs } = worker({ parent: {} });
  const counts = [];
  for (const dueMs of [-1, 0, 1]) counts.push(await delayedUntilMs(dueMs).then(() => reads.length));

  expect(counts).toEqual([1, 1, 2]);
});

it.each([
  [2, MINUTE, 0],
  [3, NO_DELAY, 1],
])('after %i failed reads of a cancelled parent, the timer waits until %d', async (failedReads, untilMs, warned) => {
  const { clock, warnings, delayedUntilMs } = worker({ parent: CANCELLED }, { failedReads });

  const [actual] = await Promise.all([delayedUntilMs(), clock.advanceBy(seconds(5))]);

  expect([actual, warnings.length]).toEqual([untilMs, warned]);
});
