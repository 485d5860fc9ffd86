// When the overdue work of a child waits for the cancellation of an ancestor, and for how long.
import { describe, expect, it, vi } from 'vitest';
import { fixedBackoff, minutes, seconds } from '../../../../../src/index.js';
import type { WorkflowKey } from '../../../../../src/ports/workflow/workflow-store.js';
import { FakeClock } from '../../../../../src/testing.js';
import { workflowKeyString } from '../../../../../src/workflow/events/workflow-ids.js';
import { CancelTriggers } from '../../../../../src/workflow/triggers/cancel-triggers.js';
import { AncestorCancellations } from '../../../../../src/workflow/worker/running/ancestor-cancellations.js';
import { CANCEL, activated, signal, type Code, type TestEvent } from '../../../../support/workflow/manual-worker.js';
import { storedRecord } from '../../../../support/workflow/stored-workflows.js';
import { SILENT_LOGGER, runnableWorkflow } from '../../../../support/workflow/worker-parts.js';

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

function childOf(ancestors: Readonly<Record<string, Ancestor>>, outage: Outage = {}) {
  const clock = new FakeClock();
  const zeroMs = clock.now();
  const child = storedRecord('bill', 1, { createdMs: zeroMs + CREATED_MS, parent: parentNamed('parent') });
  const reads: string[] = [];
  const warnings: string[] = [];
  async function readCancellation({ id }: WorkflowKey) {
    if (reads.push(id) <= (outage.failedReads ?? 0)) throw new Error('the database is down');
    if (ancestors[id] === undefined) return undefined;
    const { run = 1, cancelledMs = -Infinity, isDetached, leftMs, parent } = ancestors[id];
    return {
      run,
      createdMs: child.createdMs,
      cancelledMs: zeroMs + cancelledMs,
      hasTimedOut: false,
      hasIrreversibleWork: false,
      detachedCommands: new Set(isDetached ? [0] : []),
      leftMsByChild: new Map(leftMs === undefined ? [] : [[workflowKeyString(child), zeroMs + leftMs]]),
      parent: parent === undefined ? undefined : parentNamed(parent),
    };
  }
  const cancellations = new AncestorCancellations({
    clock,
    logger: { ...SILENT_LOGGER, warn: (message) => void warnings.push(message) },
    records: { quiet: { runs: { readCancellation } } },
    cancelTriggers: new CancelTriggers(clock),
    topicCatchUp: {
      mayExistFor: () => outage.hasQueuedCalls ?? false,
      check: async () => outage.barrierDelayMs,
      // The start of the worker counts as the end of an outage.
      lastOutageMs: zeroMs + (outage.endedMs ?? 0),
    },
    newest: () => (outage.isOtherService ? undefined : runnableWorkflow('order')),
  });
  return {
    clock,
    reads,
    warnings,
    needsCheck: (lateMs: number) => cancellations.needsCheck(parentNamed('parent'), child, clock.now() - lateMs),
    delayedUntilMs: async (dueMs = -1) => (await cancellations.delayedUntilMs(child, zeroMs + dueMs)) - zeroMs,
  };
}

it.each<[string, number, Outage, boolean]>([
  ['a timer that is less than a second late does not read its ancestors', 999, {}, false],
  ['a timer that is a second late reads its ancestors', 1_000, {}, true],
  ['a punctual timer reads its ancestors while calls may be queued', 0, { hasQueuedCalls: true }, true],
  ['a timer that is not yet due does not read its ancestors', -1, { hasQueuedCalls: true }, false],
  [
    'a punctual timer does not read a parent in another service',
    0,
    { hasQueuedCalls: true, isOtherService: true },
    false,
  ],
])('%s', (_, lateMs, outage, needsCheck) => {
  expect(childOf({}, outage).needsCheck(lateMs)).toBe(needsCheck);
});

const CANCELLED = { cancelledMs: -minutes(5) };
const NO_DELAY = -Infinity;
const MINUTE = minutes(1);

type Ancestors = Readonly<Record<string, Ancestor>>;

/** The parent is one level up. */
function cancelledAtLevel(depth: number): Ancestors {
  const idAt = (level: number) => (level === 1 ? 'parent' : `level ${level}`);
  const levels = Array.from({ length: depth }, (_, index) => index + 1);
  return Object.fromEntries(levels.map((n) => [idAt(n), { parent: idAt(n + 1), ...(n === depth && CANCELLED) }]));
}

describe('the overdue timer of a child', () => {
  it.each<[string, Ancestors, number, Outage?]>([
    ['was cancelled before the worker started', { parent: CANCELLED }, MINUTE],
    ['was cancelled during a store outage', { parent: CANCELLED }, MINUTE + 5, { endedMs: 5 }],
    ['was replaced, and has left the child', { parent: { run: 2, leftMs: -1 } }, MINUTE],
    ['has a cancelled parent', cancelledAtLevel(2), MINUTE],
    ['has a cancelled ancestor, 20 levels above the child', cancelledAtLevel(20), MINUTE],
    ['may have a queued cancellation', { parent: {} }, seconds(1), { hasQueuedCalls: true, barrierDelayMs: 20 }],
  ])('waits if its parent %s', async (_, ancestors, untilMs, outage) => {
    expect(await childOf(ancestors, outage).delayedUntilMs()).toBe(untilMs);
  });

  it.each<[string, Ancestors, Outage?]>([
    ['runs', { parent: {} }],
    ['is gone', {}],
    ['started the child in its cleanup', { parent: { cancelledMs: CREATED_MS } }],
    ['was cancelled, but has detached the child', { parent: { ...CANCELLED, isDetached: true } }],
    ['was cancelled in a later run', { parent: { ...CANCELLED, run: 2 } }],
    [
      'was cancelled in a later run, as was its own parent',
      { parent: { ...CANCELLED, run: 2, parent: 'top' }, top: CANCELLED },
    ],
    [
      'has a cancelled parent, but has detached the child',
      { parent: { parent: 'top', isDetached: true }, top: CANCELLED },
    ],
    ['has a cancelled ancestor, 21 levels above the child', cancelledAtLevel(21)],
    ['has received its queued calls', { parent: {} }, { hasQueuedCalls: true }],
    ['belongs to another service', { parent: {} }, { hasQueuedCalls: true, barrierDelayMs: 20, isOtherService: true }],
    ['is its own ancestor', { parent: { parent: 'parent' } }],
  ])('fires at once if its parent %s', async (_, ancestors, outage) => {
    expect(await childOf(ancestors, outage).delayedUntilMs()).toBe(NO_DELAY);
  });

  it.each([
    ['still waits just under a minute', MINUTE - 1, MINUTE],
    ['waits no longer than a minute', MINUTE, NO_DELAY],
  ])('%s after the start of the worker', async (_, ms, untilMs) => {
    const { clock, delayedUntilMs } = childOf({ parent: CANCELLED });
    await clock.advanceBy(ms);

    expect(await delayedUntilMs()).toBe(untilMs);
  });
});

it('one read of the parent serves only the timers that were due by then', async () => {
  const { reads, delayedUntilMs } = childOf({ parent: {} });
  const counts = [];
  for (const dueMs of [-1, 0, 1]) counts.push(await delayedUntilMs(dueMs).then(() => reads.length));

  expect(counts).toEqual([1, 1, 2]);
});

it.each([
  ['still waits after two', 2, MINUTE, 0],
  ['fires with a warning after three', 3, NO_DELAY, 1],
])('an overdue timer %s failed reads of its cancelled parent', async (_, failedReads, untilMs, warned) => {
  const { clock, warnings, delayedUntilMs } = childOf({ parent: CANCELLED }, { failedReads });

  const [actual] = await Promise.all([delayedUntilMs(), clock.advanceBy(seconds(5))]);

  expect(actual).toBe(untilMs);
  expect(warnings).toHaveLength(warned);
});

const retrying: Code = (flow) =>
  flow.step('charge', ({ attempt }) => (attempt === 1 ? Promise.reject(new Error('busy')) : 1), {
    onCancel: 'finish',
    redelivery: { backoff: fixedBackoff(100) },
  });
const sleeping: Code = (flow) => flow.sleep('nap', 100);
const waiting: Code = (flow) => flow.signal('go');

it.each<[string, Code, { early?: TestEvent[]; late?: TestEvent[] }, boolean, boolean]>([
  ['a sleep that ends now, after an outage', sleeping, {}, true, true],
  ['a punctual sleep', sleeping, {}, false, false],
  ['a retry after an outage', retrying, {}, true, true],
  ['a punctual retry', retrying, {}, false, false],
  ['a retry whose run has received its cancellation', retrying, { early: [CANCEL] }, true, false],
  ['a retry whose cancellation has just arrived', retrying, { late: [CANCEL] }, true, false],
  ['an awaited signal after an outage', waiting, { late: [signal('go')] }, true, true],
])(
  'a child waits for its ancestors only while they can still stop it: %s',
  async (_, code, { early = [], late = [] }, isOutage, waits) => {
    const worker = await activated(code, { record: { parent: parentNamed('parent') } });
    const needsCheck = vi.spyOn(worker.deps.ancestorCancellations, 'needsCheck').mockReturnValue(false);
    vi.spyOn(worker.deps.ancestorCancellations, 'delayedUntilMs').mockResolvedValue(5_000);
    await worker.send(...early);
    needsCheck.mockReturnValue(isOutage);
    await worker.deliver(...late);

    await worker.activate(100);

    expect((await worker.status()) === 'running').toBe(waits);
  },
);
