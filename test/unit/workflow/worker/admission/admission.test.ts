// When a leased workflow may run its code, and how it is put aside if it may not.
import { describe, expect, it, vi } from 'vitest';
import {
  JOURNAL_FORMAT_VERSION,
  createFormatVersionEntry,
  type JournalEntry,
  type WorkflowWait,
} from '../../../../../src/core/formats/workflow-journal.js';
import { minutes } from '../../../../../src/index.js';
import { BARRIER_EVENT_ID_PREFIX } from '../../../../../src/ports/workflow/workflow-state.js';
import type { WorkflowStore } from '../../../../../src/ports/workflow/workflow-store.js';
import { createRecordWrite } from '../../../../../src/workflow/storage/stored-records.js';
import { ReleasePresence } from '../../../../../src/workflow/rollouts/release-presence.js';
import { Activation } from '../../../../../src/workflow/worker/activation.js';
import { dueSinceMs } from '../../../../../src/workflow/worker/admission/due-since.js';
import { afterReplacedWrite } from '../../../../../src/workflow/worker/exit/leave.js';
import { WriteReplaced } from '../../../../../src/workflow/worker/leased/failing-write.js';
import { DECLINED, attempted, builtRun, completed, issued } from '../../../../support/workflow/built-runs.js';
import {
  CANCEL,
  KEY,
  PAUSE,
  RESUME,
  TERMINATE,
  activated,
  forever,
  ignore,
  inboxOf,
  manualWorker,
  signal,
  type Code,
  type ManualWorker,
  type Setup,
  type TestEvent,
} from '../../../../support/workflow/manual-worker.js';

const CHILD = { name: 'bill', id: 'b' };
const TIMED = { options: { timeoutMs: minutes(1) } };

const startChild = (store: WorkflowStore) =>
  store.start(CHILD, { version: 1, seed: 'child', attributes: {}, parent: { ...KEY, run: 1, at: 0 } }, 0);

async function endChild(store: WorkflowStore) {
  const acquired = await store.acquire(CHILD, { owner: 'other', nowMs: 0, leaseMs: 1 });
  await store.write(CHILD, createRecordWrite(acquired!, 0, { change: { status: 'cancelled' }, release: { seen: 0 } }));
}

/** A worker whose view of the live releases the test controls. */
async function workerWithPresence(code: Code) {
  const deps: Setup['deps'] = { presenceOf: () => presence, newest: () => worker.workflow };
  const worker: ManualWorker = await manualWorker(code, { deps });
  const presence: ReleasePresence = new ReleasePresence(KEY.name, [], { ...worker.deps, scanIntervalMs: 1_000 });
  const refreshIfOld = vi.spyOn(presence, 'refreshIfOld').mockReturnValue(undefined);
  return { worker, presence, refreshIfOld };
}

describe('a run whose predecessor has left a child', () => {
  async function successor(setup?: Setup, keys = [CHILD]) {
    const worker = await manualWorker(forever, setup);
    const left = { endedMs: 0, children: keys.map((key) => ({ key, hasFailed: false })) };
    await worker.deliver({ kind: 'child-ended', eventId: `${BARRIER_EVENT_ID_PREFIX}children/1`, payload: { left } });
    return { ...worker, hasBegun: async () => (await worker.history()).includes('command never') };
  }

  it.each([
    ['waits almost 10 s for a child that does not exist', 9_999, false],
    ['begins after 10 s if that child still does not exist', 10_000, true],
  ])('%s', async (_, ms, hasBegun) => {
    const worker = await successor();

    await worker.activate(ms);

    expect(await worker.hasBegun()).toBe(hasBegun);
  });

  it('begins at once if the child has ended, and reads it once however often it was started', async () => {
    const worker = await successor(TIMED, [CHILD, CHILD]);
    await startChild(worker.memory).then(() => endChild(worker.memory));
    const read = vi.spyOn(worker.memory, 'read');

    await worker.activate(100);

    const readCount = read.mock.calls.length;
    expect([await worker.hasBegun(), readCount, worker.state.wakeMs]).toEqual([true, 1, minutes(1)]);
  });

  it.each<[string, Setup, number, number]>([
    ['has a timeout', TIMED, 300, 1],
    ['has no timeout', {}, 300, 0],
    ['has waited for no time', TIMED, 0, 0],
    ['has a version that this worker lacks', { ...TIMED, deps: { workflowFor: ignore } }, 300, 0],
  ])('gets the wait added to its timeout only if that changes it: the run %s', async (_, setup, endMs, count) => {
    const worker = await successor(setup);
    await startChild(worker.memory);
    await worker.activate();
    await endChild(worker.memory);

    await worker.activate(endMs);

    expect(worker.countLogs('timeout extended')).toBe(count);
  });

  it('does not wait for the child once an older release has begun the run', async () => {
    const worker = await successor({ format: 2 });

    await worker.activate();

    expect(await worker.hasBegun()).toBe(true);
  });

  it('ends without running its code if it is cancelled meanwhile', async () => {
    const worker = await successor();

    await worker.send(CANCEL);

    expect([await worker.status(), await worker.history()]).toEqual(['cancelled', ['ended']]);
  });
});

describe('a run with a start time of 1,000 ms', () => {
  const DELAYED = { record: { startAtMs: 1_000, runStartedMs: 1_000 } };

  it.each([
    ['has not begun at 999 ms', 999, []],
    ['begins at 1,000 ms', 1_000, ['command never']],
  ])('%s', async (_, ms, history) => {
    const worker = await manualWorker(forever, DELAYED);

    await worker.activate(ms);

    expect(await worker.history()).toEqual(history);
  });

  it('never runs its code if it was cancelled before, even on a late worker', async () => {
    const worker = await manualWorker(forever, DELAYED);
    await worker.deliver(CANCEL);

    await worker.activate(1_500);

    expect([await worker.status(), await worker.history()]).toEqual(['cancelled', ['ended']]);
  });
});

it.each<[number, string, object, string]>([
  [100, 'has', {}, 'running'],
  [101, 'has', {}, 'blocked'],
  [101, 'lacks', { workflowFor: ignore }, 'blocked'],
])(
  'a journal of %i bytes that was not loaded blocks the run only above the limit of 100 bytes, if the worker %s its version',
  async (omittedJournalBytes, _, deps, status) => {
    const worker = await manualWorker(forever, { deps, limits: { maxLoadedBytes: 100, maxTriedBytes: 0 } });
    worker.replaced.acquired = { omittedJournalBytes };

    await worker.activate();

    expect([await worker.status(), await worker.history()]).toEqual([status, []]);
  },
);

it('a termination that arrives while a run is left to a newer release ends the run', async () => {
  const worker = await manualWorker(forever, { format: 99 });
  const release = worker.holdWrites();
  await worker.activate();
  await worker.send(TERMINATE);

  await release();

  expect(await worker.status()).toBe('terminated');
});

it('a termination that arrives while a pause is added to the timeout keeps the code from running', async () => {
  const code = vi.fn(forever);
  const worker = await manualWorker(code, TIMED);
  await worker.deliver(PAUSE);
  await worker.advanceTo(100);
  await worker.deliver(RESUME);
  const append = worker.memory.append.bind(worker.memory);
  vi.spyOn(worker.memory, 'append').mockImplementationOnce((...call) =>
    worker.deliver(TERMINATE).then(() => append(...call)),
  );

  await worker.activate();

  expect([await worker.status(), code.mock.calls]).toEqual(['terminated', []]);
});

it('a run is due at once if its type is resumed while it is being parked', async () => {
  const worker = await manualWorker(forever);
  const isPaused = vi.spyOn(worker.deps.pausedTypes, 'has').mockReturnValue(true);
  const release = worker.holdWrites();
  await worker.activate(100);
  isPaused.mockReturnValue(false);
  await worker.send(signal('other'));

  await release();

  expect(worker.state.wakeMs).toBe(100);
});

describe('a blocked run', () => {
  it.each([
    ['a signal', signal('go'), 0],
    ['a cancellation', CANCEL, 1],
  ])('warns that it cannot be cancelled only after a cancellation: it receives %s', async (_, event, count) => {
    const worker = await activated((flow) => flow.sleep('', 1));

    await worker.send(event);

    expect([await worker.status(), worker.countLogs('cannot be cancelled')]).toEqual(['blocked', count]);
  });

  it('warns at its only automatic retry that no other follows, if it awaits something outside a step', async () => {
    const worker = await activated(() => new Promise(ignore));
    expect([worker.countLogs('is not retried'), worker.state.wakeMs]).toEqual([0, minutes(10)]);

    await worker.activate(minutes(10));

    expect([worker.countLogs('is not retried'), worker.state.wakeMs]).toEqual([1, undefined]);
  });
});

const WAITING = issued(0, 'signal', 'go', { atMs: 10 });
const waitUntil = (untilMs?: number): WorkflowWait => ({ command: 'signal', name: 'go', untilMs });

it.each<[string, JournalEntry[], WorkflowWait[], TestEvent[], number]>([
  ['has not begun', [], [], [], 5],
  ['has a local attempt, whose worker may hold the lease', [attempted(0, { atMs: 10 })], [waitUntil()], [], 1_010],
  ['awaits a reply until 300 ms', [attempted(0, { sent: true, atMs: 10 })], [waitUntil(300)], [], 300],
  ['was parked with a result', [completed(0, { atMs: 10 })], [], [], 10],
  ['gets a signal at 200 ms', [WAITING], [waitUntil(300)], [signal('go', { atMs: 200 })], 200],
  [
    'gets a signal that was published at 100 ms',
    [WAITING],
    [waitUntil()],
    [signal('go', { atMs: 200, publishedMs: 100 })],
    100,
  ],
  ['gets only a resume', [WAITING], [waitUntil(300)], [{ ...RESUME, atMs: 200 }], 300],
])(
  'a run has had work to do since the first time at which it could advance: it %s',
  (_, journal, waits, events, dueMs) => {
    const { record } = builtRun('running', [], [], { runStartedMs: 5, waits });

    expect(dueSinceMs({ record, inbox: inboxOf(record, events) }, journal, 1_000)).toBe(dueMs);
  },
);

it('a run of a paused type looks again after one lease, in case it has missed the resume, and then every ten minutes', async () => {
  const worker = await manualWorker(forever, { deps: { leaseMs: 1_000 } });
  vi.spyOn(worker.deps.pausedTypes, 'has').mockReturnValue(true);
  await worker.activate();
  expect(worker.state.wakeMs).toBe(1_000);

  await worker.activate(1_000);

  expect(worker.state.wakeMs).toBe(1_000 + minutes(10));
});

it.each([
  ['blocked', '', 1],
  ['running', 'nap', 0],
])('the termination of a %s run warns of missing compensations only if it is blocked', async (_, name, count) => {
  const worker = await activated((flow) => flow.sleep(name, 100));

  await worker.send(TERMINATE);

  expect([await worker.status(), worker.countLogs('not compensated')]).toEqual(['terminated', count]);
});

it.each([
  ['is logged if it is now blocked', { status: 'blocked', waits: [], error: DECLINED }, 1, 0],
  ['is reported as ended if it is now terminated', { status: 'terminated' }, 0, 1],
] as const)('a run whose write was replaced by a small one %s', async (_, change, logCount, endCount) => {
  const onEnded = vi.fn();
  const worker = await manualWorker(forever, { deps: { onEnded } });
  const leased = await worker.lease();
  const logUnwritable = vi.spyOn(leased.log, 'logUnwritable');

  await afterReplacedWrite(leased, new WriteReplaced(change, undefined, new Error('too large')), worker.deps);

  expect(logUnwritable).toHaveBeenCalledTimes(logCount);
  expect(onEnded).toHaveBeenCalledTimes(endCount);
});

it.each([
  ['is live', false, ['a worker that knows its "perKey" limit']],
  ['has stopped', true, ['never']],
])(
  'a worker without the key function leaves a new run to a release that has it, if that %s',
  async (_, isSilent, waits) => {
    const { worker, presence } = await workerWithPresence(forever);
    vi.spyOn(presence, 'traits', 'get').mockReturnValue([
      { kind: 'limits', version: 1, type: {}, perKey: { concurrency: 1 }, isSilent, isOwn: false },
    ]);

    await worker.activate();

    expect((await worker.read()).record.waits.map(({ name }) => name)).toEqual(waits);
  },
);

it('a run whose key function throws is blocked', async () => {
  const perKey = { concurrency: 1, key: () => JSON.parse('{') as string };
  const deps: Setup['deps'] = { newest: () => worker.workflow };
  const worker: ManualWorker = await manualWorker(forever, { options: { limits: { perKey } }, deps });

  await worker.activate();

  expect([await worker.status(), await worker.history()]).toEqual(['blocked', []]);
});

describe('while the pauses and the live releases are being read', () => {
  async function reading() {
    const reads = { pauses: Promise.withResolvers<void>(), releases: Promise.withResolvers<void>() };
    const { worker, refreshIfOld } = await workerWithPresence(ignore);
    vi.spyOn(worker.deps.pausedTypes, 'refresh').mockReturnValue(reads.pauses.promise);
    refreshIfOld.mockReturnValue(reads.releases.promise);
    return { reads, worker };
  }

  it.each([
    ['pauses', 'releases'],
    ['releases', 'pauses'],
  ] as const)('a run that knows the %s waits for the %s', async (first, second) => {
    const { reads, worker } = await reading();
    reads[first].resolve();
    await worker.activate();
    expect(await worker.status()).toBe('running');

    reads[second].resolve();
    await worker.advanceTo();

    expect(await worker.status()).toBe('completed');
  });

  it('a termination waits for neither', async () => {
    const { worker } = await reading();
    await worker.deliver(TERMINATE);

    void new Activation(KEY, worker.deps).run(true);
    await worker.advanceTo();

    expect(await worker.status()).toBe('terminated');
  });
});

it.each([
  [500, 1_500],
  [minutes(20), minutes(10)],
])('a blocked run with a timeout of 1,000 ms and a grace period of %i ms is due at %i ms', async (graceMs, wakeMs) => {
  const worker = await activated((flow) => flow.sleep('', 1), { options: { timeoutMs: 1_000, graceMs } });

  expect([await worker.status(), worker.state.wakeMs]).toEqual(['blocked', wakeMs]);
});

it.each([
  { name: 'the newest format of this release', format: JOURNAL_FORMAT_VERSION, status: 'cancelled' },
  { name: 'the format of a later release', format: JOURNAL_FORMAT_VERSION + 1, status: 'running' },
])('a run with faulty code and $name is $status after its grace period', async ({ format, status }) => {
  const worker = await activated((flow) => flow.sleep('', 1), {
    format: 4,
    options: { timeoutMs: 1_000, graceMs: 500 },
  });
  const acquired = await worker.memory.acquire(KEY, { owner: 'other', nowMs: 0, leaseMs: 1 });
  const write = createRecordWrite(acquired!, 0, { change: { status: 'running', waits: [] }, release: { seen: 0 } });
  await worker.memory.write(KEY, { ...write, entries: [createFormatVersionEntry(format, 0)] });

  await worker.activate(1_500);

  expect(await worker.status()).toBe(status);
});
