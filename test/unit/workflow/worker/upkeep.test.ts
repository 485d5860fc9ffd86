// The background work of a worker, at its limits and in races with other workers.
import { describe, expect, it, vi } from 'vitest';
import { days } from '../../../../src/index.js';
import type { WorkflowRecord } from '../../../../src/ports/workflow-store.js';
import { FakeClock } from '../../../../src/testing.js';
import { recordKeyOf } from '../../../../src/workflow/records/record-kinds.js';
import { createTimeoutExtensionEvent } from '../../../../src/workflow/records/timeout-extension.js';
import { ControllerActivation } from '../../../../src/workflow/worker/controller-activation.js';
import { reportExpiredEvents } from '../../../../src/workflow/worker/expired-events.js';
import { purgeExpiredWorkflows } from '../../../../src/workflow/worker/retention.js';
import { HaltedChildren } from '../../../../src/workflow/worker/running/halted-children.js';
import { WorkflowCountPoller } from '../../../../src/workflow/worker/workflow-count-poller.js';
import { StrandedWorkflowMonitor } from '../../../../src/workflow/worker/stranded-workflow-monitor.js';
import { ActivationScheduler } from '../../../../src/workflow/worker/activation-scheduler.js';
import { AncestorCancellations } from '../../../../src/workflow/worker/running/ancestor-cancellations.js';
import { KEY, begun, ignore, inboxOf, withState } from '../../../support/workflow/manual-worker.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';
import { storedRecord } from '../../../support/workflow/stored-workflows.js';

const yieldToEventLoop = async (): Promise<void> => undefined;

/** The workflows are created in this order. Each is a "bill" that completed at 10 ms, unless its fields differ. */
async function storeOf(...workflows: Partial<WorkflowRecord>[]) {
  const { store, records } = await memoryRecords();
  const restore = (fields: Partial<WorkflowRecord>, n = 0) => {
    const record = storedRecord('bill', n, { createdMs: n, runStartedMs: n, endedMs: 10, ...fields });
    return store.restore!({ record, journal: [], inbox: [] });
  };
  for (const [n, fields] of workflows.entries()) await restore(fields, n);
  return {
    store,
    records,
    restore,
    /** @returns the ids of the remaining bills */
    purgeBills: async () => {
      await purgeExpiredWorkflows('bill', { runs: records.runs, nowMs: 200, endedBeforeMs: 100, yieldToEventLoop });
      return (await records.runs.listOutlines({ name: 'bill', limit: 10 })).map(({ id }) => id).toSorted();
    },
  };
}

const RUNNING = { status: 'running', endedMs: undefined } as const;
const BLOCKED = { ...KEY, status: 'blocked', endedMs: undefined } as const;
const childOf = (id: string, name: string, parentId: string) => ({ id, parent: { name, id: parentId, run: 1, at: 0 } });

it.each([
  [101, 'fill more than a page', { name: 'order', id: 'a' }],
  [2, 'name no workflow', undefined],
])('each of %i expired signals is reported, although they %s', async (count, _, key) => {
  const expired = Array.from({ length: count }, (_, i) => ({ key, eventId: `paid/${i}`, name: 'paid' }));
  const runs = { takeExpiredSignals: async (_: number, limit: number) => expired.splice(0, limit) };
  const warn = vi.fn();

  await reportExpiredEvents({ runs, nowMs: 0, yieldToEventLoop } as never, { warn } as never);

  expect(warn).toHaveBeenCalledTimes(count);
});

it.each([
  [false, 1],
  [true, 0],
])(
  'a count that fails is logged unless the worker has closed the store: closed is %s',
  async (isClosed, warningCount) => {
    const [clock, warn] = [new FakeClock(), vi.fn()];
    const records = { runs: { countWaiting: () => Promise.reject(new Error('the pool has ended')) } };
    const poller = new WorkflowCountPoller({
      clock,
      records,
      logger: { warn },
      names: [],
      telemetry: { wantsCounts: true, count: ignore },
    } as never);

    poller.refreshIfDue();
    if (isClosed) poller.close();
    await clock.advanceBy(0);

    expect(warn).toHaveBeenCalledTimes(warningCount);
  },
);

it('retention deletes the children of a completed parent, but not those of a running one or a new run with their id', async () => {
  const { store, restore, purgeBills } = await storeOf(
    { name: 'order', id: 'running', ...RUNNING },
    { name: 'order', id: 'completed' },
    childOf('kept', 'order', 'running'),
    childOf('expired', 'order', 'completed'),
    childOf('reused', 'order', 'completed'),
  );
  // A new run takes the id after retention has listed the old one.
  const get = store.get.bind(store);
  vi.spyOn(store, 'get').mockImplementation(async (key) => {
    if (key.id === 'reused') await store.delete!(key).then(() => restore({ id: key.id, endedMs: 200 }));
    return get(key);
  });

  expect(await purgeBills()).toEqual(['kept', 'reused']);
  expect(await get({ name: 'bill', id: 'reused' })).toMatchObject({ endedMs: 200 });
});

describe('an unused controller', () => {
  interface Pass {
    readonly inbox?: readonly object[];
    readonly record?: object;
    readonly nextRunAt?: number;
    readonly guardsLastWrite?: boolean;
    readonly canDelete?: boolean;
    readonly isCommandedMeanwhile?: boolean;
  }

  it.each<[string, Pass, boolean]>([
    ['has had nothing to do for a day', {}, true],
    ['has just read a command', { inbox: [{ seq: 1, payload: {} }] }, false],
    ['had a pass just under a day ago', { record: { runStartedMs: 1 } }, false],
    ['was created by a release that expects it to stay', { record: { seed: 'controller' } }, false],
    ['has a further pass', { nextRunAt: days(2) }, false],
    ['gets a command during its last write', { isCommandedMeanwhile: true }, false],
    ['has a store that could lose such a command', { guardsLastWrite: false }, false],
    ['has a store that cannot delete', { canDelete: false }, false],
  ])('is deleted only if that loses nothing: it %s', async (_, pass, isDeleted) => {
    const { inbox = [], nextRunAt, guardsLastWrite = true, canDelete = true, isCommandedMeanwhile = false } = pass;
    const deleteEnded = vi.fn();
    const leases = {
      acquire: async () => ({ record: { seed: 'deletable controller', runStartedMs: 0, ...pass.record }, inbox }),
      write: async (_key: unknown, { unlessNewEvent = false }) => ({
        released: !(unlessNewEvent && isCommandedMeanwhile),
      }),
    };
    const quiet = { canDelete, capabilities: { guardsLastWrite }, controllers: () => ({ deleteEnded }) };
    const records = { leases, quiet, through: () => ({ leases }) };
    const deps = {
      records,
      clock: new FakeClock(days(1)),
      retentionMs: days(30),
      leaseMs: 1,
      heartbeatMs: 1,
      historyLimits: {},
    };
    const code = { controller: async () => ({ state: null, nextRunAt }), isUnused: () => true };

    const wakeMs = await new ControllerActivation('triggers', KEY, deps as never, code).run();

    expect([deleteEnded.mock.calls.length === 1, wakeMs]).toEqual([isDeleted, nextRunAt]);
  });
});

describe('a parent with a deadline at 1,000 ms', () => {
  async function parentOf(status: string, sinceMs: number) {
    const execution = await begun((flow) => flow.child('bill', null), { options: { timeoutMs: 1_000 } });
    const error = { name: 'WorkflowPaused', fields: { sinceMs } };
    const runs = {
      readOutline: async () => ({ record: { status, error, parent: KEY, runStartedMs: 0 }, journal: [] }),
    };
    const leased = { record: execution.record, inbox: inboxOf(execution.record, []), lease: { records: { runs } } };
    return new HaltedChildren({ execution, leased } as never, {} as never);
  }

  it.each([
    ['running', 999, true],
    ['running', 1_000, undefined],
    ['terminated', 999, undefined],
  ])('and a %s child that was paused at %i ms gets more time: %s', async (status, sinceMs, hasHaltedChild) => {
    expect((await (await parentOf(status, sinceMs)).check(1_000))?.hasHaltedChild).toBe(hasHaltedChild);
  });

  it('reads its children once at the deadline, even after an earlier check', async () => {
    const children = await parentOf('completed', 0);
    await children.check(500);
    expect(children.isCheckDue(1_000)).toBe(true);

    await children.check(1_000);

    expect(children.isCheckDue(1_000)).toBe(false);
  });
});

it('a starting worker retries only the blocked workflows whose version it has', async () => {
  const { records } = await storeOf(...[1, 2].map((version) => ({ ...BLOCKED, id: `v${version}`, version })));
  const wake = vi.fn();
  const workflowFor = ({ version }: { version: number }) => (version === 2 ? {} : undefined);

  await new StrandedWorkflowMonitor(
    { records, clock: new FakeClock(), ownNames: [], workflowFor, wake } as never,
    {} as never,
  ).check();

  expect(wake.mock.calls).toEqual([[{ ...KEY, id: 'v2' }, false]]);
});

it.each([
  [20, 60_001],
  [21, -Infinity],
])(
  'the overdue work of a child whose ancestor %i levels up was cancelled waits until %d ms',
  async (depth, untilMs) => {
    const above = (level: number) => ({ name: 'order', id: String(level + 1), run: 1, at: 0 });
    const readCancellation = async ({ id }: { id: string }) => ({
      run: 1,
      createdMs: 0,
      detachedCommands: new Set(),
      parent: above(Number(id)),
      cancelledMs: Number(id) === depth ? 1 : undefined,
    });
    const deps = {
      clock: new FakeClock(5_000),
      records: { quiet: { runs: { readCancellation } } },
      queuedCalls: { mayExistFor: () => false, lastOutageMs: 0 },
    };

    expect(
      await new AncestorCancellations(deps as never).delayedUntilMs(
        { ...KEY, createdMs: 0, parent: above(0) } as never,
        0,
      ),
    ).toBe(untilMs);
  },
);

describe('a direct wake-up', () => {
  function scheduling(isSkipped: boolean, wasAcquired: boolean) {
    const clock = new FakeClock();
    const [passOn, receive] = [
      vi.fn(),
      vi.fn<(names: unknown, onWakeUp: (key: typeof KEY) => void) => () => void>(() => ignore),
    ];
    const run = () => new Promise((resolve) => void clock.setTimer(10, () => resolve(undefined)));
    const scheduler = new ActivationScheduler({
      deps: { clock, registered: [], skippedRecords: { has: () => isSkipped } },
      concurrency: 10,
      scanIntervalMs: 1_000,
      onScanForDueWorkflows: ignore,
      wakeUpChannel: { receive },
      workflowNames: [KEY.name],
      passOn,
      createControllerTask: () => ({ run, wasAcquired, wake: ignore, abandon: ignore }),
    } as never);
    return { clock, scheduler, passOn, receive };
  }

  it.each([
    ['has run the workflow', false, true, false, 0],
    ['has left the workflow to another release', true, true, false, 1],
    ['could not acquire the workflow', false, false, false, 1],
    ['was already trying to acquire the workflow', false, false, true, 0],
  ])(
    'is passed on only if it has come to nothing: the worker %s',
    async (_, isSkipped, wasAcquired, isActive, count) => {
      const { clock, scheduler, passOn, receive } = scheduling(isSkipped, wasAcquired);
      scheduler.start();
      if (isActive) scheduler.wake(KEY);
      await clock.advanceBy(0);

      receive.mock.calls[0]![1](KEY);
      await clock.advanceBy(10);

      expect(passOn).toHaveBeenCalledTimes(count);
    },
  );

  it('is not received by a worker that was stopped before it started', () => {
    const { scheduler, receive } = scheduling(false, true);
    scheduler.abandon();

    scheduler.start();

    expect(receive).not.toHaveBeenCalled();
  });
});

it('a worker retries a blocked workflow at its start, and not with every scan', async () => {
  const { records } = await storeOf(BLOCKED);
  const wake = vi.fn();
  const deps = { records, clock: new FakeClock(), ownNames: [], workflowFor: () => ({}), wake };
  const monitor = new StrandedWorkflowMonitor(deps as never, {} as never);

  await monitor.check();
  await monitor.check();

  expect([wake.mock.calls.length, monitor.takeStartupRetry(KEY)]).toEqual([1, false]);
});

it('retention tells apart two parents that have the same id', async () => {
  const { purgeBills } = await storeOf(
    { name: 'order', id: 'a' },
    { name: 'refund', id: 'a', ...RUNNING },
    childOf('of the order', 'order', 'a'),
    childOf('of the refund', 'refund', 'a'),
  );

  expect(await purgeBills()).toEqual(['of the refund']);
});

it.each<[string, object, object | undefined, number, boolean]>([
  ['has reached its deadline', {}, undefined, 1_000, true],
  ['was cancelled', { isCancelled: true }, undefined, 1_000, false],
  ['has ended', { isOver: true }, undefined, 1_000, false],
  ['got more time for a pause of its own', { timeoutExtensionMs: 200 }, {}, 500, false],
  ['got more time for a halted child', { timeoutExtensionMs: 200 }, { hasHaltedChild: true }, 500, true],
])(
  'a parent reads its children only if they can move its deadline: it %s',
  async (_, state, extension, nowMs, isDue) => {
    const execution = withState(
      await begun((flow) => flow.child('bill', null), { options: { timeoutMs: 1_000 } }),
      state,
    );
    const stored = { totalMs: 200, countedUntilMs: 400, isHeld: false, ...extension };
    const inbox = inboxOf(execution.record, extension ? [createTimeoutExtensionEvent(stored, 'id')] : []);

    const children = new HaltedChildren(
      { execution, leased: { record: execution.record, inbox } } as never,
      {} as never,
    );

    expect(children.isCheckDue(nowMs)).toBe(isDue);
  },
);

it.each([
  ['callbackKey', 1],
  ['limiter', 0],
] as const)('an expired event of a %s record gets %i warnings', async (kind, count) => {
  const runs = {
    takeExpiredSignals: async () => [{ key: recordKeyOf(kind, 'main', 'a'), eventId: 'e', name: 'paid' }],
  };
  const warn = vi.fn();

  await reportExpiredEvents({ runs, nowMs: 0 } as never, { warn } as never);

  expect(warn).toHaveBeenCalledTimes(count);
});
