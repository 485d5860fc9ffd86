// Which waiting start begins the next run of an id, and which signals that run receives.
import { describe, expect, it } from 'vitest';
import type { JournalEntry, UnreadSignal, WorkflowStatus } from '../../../../../src/core/formats/workflow-journal.js';
import type { WorkflowEvent, WorkflowSnapshot } from '../../../../../src/ports/workflow/workflow-store.js';
import { FakeClock } from '../../../../../src/testing.js';
import type { IdReusePolicy } from '../../../../../src/workflow/define/definition.js';
import {
  signalsToPassOn,
  withStartsForCollected,
} from '../../../../../src/workflow/intake/id-reuse/collected-signals.js';
import {
  awaitsNextRun,
  beginRunForUnreadSignals,
  requestsForNextRun,
  startNextRun,
} from '../../../../../src/workflow/intake/id-reuse/next-run.js';
import { decodeEvent } from '../../../../../src/workflow/storage/events/inbox-item.js';
import {
  createSignalWithStartEvent,
  createTakenStartsEvent,
  startRequestId,
} from '../../../../../src/workflow/storage/internal/waiting-starts.js';
import { ProgressFeed } from '../../../../../src/workflow/reporting/progress-feed.js';
import { builtRun, issued, signalEvent } from '../../../../support/workflow/built-runs.js';
import { memoryRecords } from '../../../../support/workflow/memory-records.js';
import { intakeParts, runnableWorkflow } from '../../../../support/workflow/worker-parts.js';

const JOB = { name: 'job', id: 'a' };
const CANCEL: WorkflowEvent = { kind: 'cancel', eventId: 'cancel' };
const NEXT = { version: 1, seed: 'next', attributes: {} };

const startOf = (input: string) => ({ version: 1, attributes: {}, input });
const start = (id: string, fields = {}) => createTakenStartsEvent(id, [], { ...startOf(id), ...fields });
const withStart = (eventId: string) =>
  createSignalWithStartEvent({ kind: 'signal', name: 'go', eventId, start: startOf(eventId) });

async function stored(run: WorkflowSnapshot | undefined, idReuse: IdReusePolicy = 'after-end') {
  const { store, records, clock } = await memoryRecords();
  if (run !== undefined) await store.restore(run);
  const started: unknown[] = [];
  const deps = {
    ...intakeParts(records, new FakeClock(clock.now())),
    newSeed: () => 'new',
    feed: new ProgressFeed({ hasListeners: true, emit: (event) => void started.push(event) }),
    versions: () => [runnableWorkflow('job', { idReuse })],
  };
  const read = async () => (await store.read(JOB))!;
  /** A signal that can begin a further run has a plus sign. */
  const signals = async () =>
    (await read()).inbox
      .map(decodeEvent)
      .flatMap((item) => (item.kind === 'signal' ? item.eventId + (item.start ? '+' : '') : []));
  return { deps, started, read, signals };
}

it.each<[string, WorkflowStatus, WorkflowEvent[], string, string[]]>([
  ['the first unread signal with a start', 'completed', [withStart('a'), withStart('b')], 'a', ['a+', 'b+']],
  ['a signal with a start, without the plain ones', 'completed', [withStart('a'), signalEvent('b')], 'a', ['a+']],
  ['a signal after the cancellation', 'cancelled', [withStart('a'), CANCEL, withStart('b')], 'b', ['b+']],
  ['a start after the cancellation', 'cancelled', [start('a'), CANCEL, start('b'), start('c')], 'b', []],
  ['the last replacement', 'cancelled', [CANCEL, start('a'), start('b', { replaces: true })], 'b', []],
  [
    'a start, with the signals that follow it and do not name the old run',
    'cancelled',
    [CANCEL, signalEvent('a'), start('b'), signalEvent('c'), { ...signalEvent('d'), startId: 'old' }, withStart('e')],
    'b',
    ['c', 'e+'],
  ],
  [
    'a signal that came before a late cancellation',
    'completed',
    [withStart('a'), signalEvent('b'), CANCEL, signalEvent('c')],
    'a',
    ['a+'],
  ],
])('the next run begins with %s', async (_, status, events, input, expected) => {
  const { deps, read, signals } = await stored(builtRun(status, [], events));

  expect(await beginRunForUnreadSignals(JOB, undefined, deps)).toBe(true);
  const { record } = await read();
  expect([record.run, record.input, record.context, await signals()]).toEqual([2, input, undefined, expected]);
});

it('the next run does not receive a command that was meant for the cancelled run', async () => {
  const resume: WorkflowEvent = { kind: 'resume', eventId: 'resume' };
  const { deps, read } = await stored(builtRun('cancelled', [], [CANCEL, start('a'), resume]));
  await beginRunForUnreadSignals(JOB, undefined, deps);

  expect((await read()).inbox.map(({ eventId }) => eventId)).toEqual([startRequestId('a')]);
});

it.each<[string, WorkflowSnapshot | undefined, IdReusePolicy?]>([
  ['the workflow was deleted', undefined],
  ['no event has a start', builtRun('completed', [], [signalEvent('a')])],
  ['a start only joined the run', builtRun('completed', [], [start('a')])],
  ['the cancellation followed the starts', builtRun('cancelled', [], [start('a'), withStart('b'), CANCEL])],
  ['the signal began the ended run', builtRun('completed', [], [withStart('a')], { startId: 'a' })],
  ['the policy forbids it', builtRun('completed', [], [CANCEL, withStart('a'), start('b')]), 'after-failure'],
])('no run begins if %s', async (_, run, policy) => {
  const { deps, started } = await stored(run, policy);

  expect([await beginRunForUnreadSignals(JOB, undefined, deps), started]).toEqual([false, []]);
});

it('a signal with a start is one request for the next run', () => {
  const run = builtRun('cancelled', [], [CANCEL, withStart('a')]);

  expect(requestsForNextRun(run, 'after-end')).toMatchObject([{ eventId: 'a' }]);
});

it('a start does not wait for a next run if its workflow is deleted during the check', async () => {
  const { store, records } = await memoryRecords();
  await store.restore(builtRun('running', [], [CANCEL, start('a')]));
  store.read = async () => undefined;

  expect(await awaitsNextRun(JOB, startRequestId('a'), intakeParts(records))).toBe(false);
});

describe('a new start after the end', () => {
  it('begins one run, although two workers try', async () => {
    const { deps, read, started } = await stored(builtRun('completed'));
    const previous = await read();
    const attempt = (seed: string) => startNextRun(previous, 'after-end', { ...NEXT, seed }, [start(seed)], deps);

    expect([await attempt('a'), await attempt('b')]).toEqual([true, false]);
    expect(started).toMatchObject([{ kind: 'started', run: 2 }]);
  });

  it('gives way to a start that has waited for that end', async () => {
    const { deps, read } = await stored(builtRun('cancelled', [], [CANCEL, start('waiting')]));

    expect(await startNextRun(await read(), 'after-end', NEXT, [start('new')], deps)).toBe(false);
    expect((await read()).record.input).toBe('waiting');
  });

  it('remembers the id of the start that began the previous run', async () => {
    const { deps, read } = await stored(builtRun('completed', [], [], { startEventId: 'first' }));
    await startNextRun(await read(), 'after-end', NEXT, [], deps);

    expect((await read()).inbox).toMatchObject([{ eventId: startRequestId('first') }]);
  });
});

it.each([
  ['follows the cancellation', [CANCEL, start('a')], undefined, true],
  ['precedes the cancellation', [start('a'), CANCEL], undefined, false],
  ['has joined a run that goes on', [start('a')], undefined, false],
  ['has just begun its run', [start('a')], startRequestId('a'), true],
  ['has been consumed', [CANCEL], undefined, false],
])(
  'the signals of a start belong to the next run only if the start begins that run: it %s',
  async (_, events, startId, expected) => {
    const { deps } = await stored(builtRun('running', [], events, startId === undefined ? {} : { startId }));

    expect(await awaitsNextRun(JOB, startRequestId('a'), deps)).toBe(expected);
  },
);

describe('the unread signals of flow.collect', () => {
  const COLLECT = [issued(0, 'signal', 'item', { awaits: 'batch' }), issued(1, 'signal', 'x', { awaits: 'condition' })];
  const ended = (collectsAgain?: true): JournalEntry => ({
    kind: 'ended',
    atMs: 0,
    status: 'completed',
    collectsAgain,
  });
  const unread = (eventId: string, name: string, start?: UnreadSignal['start']): UnreadSignal => ({
    kind: 'signal',
    eventId,
    name,
    start,
  });
  const item = unread('item', 'item');
  const other = unread('other', 'x');
  const own = (eventId: string) => unread(eventId, 'item', startOf('own'));

  it.each<[string, WorkflowStatus, JournalEntry[], UnreadSignal[], unknown[]]>([
    ['the method may run again', 'completed', [ended(true)], [item, other], ['old', undefined]],
    ['another start is waiting', 'completed', [ended()], [item, own('new')], ['old', 'own']],
    ['nobody has asked for another run', 'completed', [ended()], [item], [undefined]],
    ['the only start began this run', 'completed', [ended()], [item, own('first')], [undefined, 'own']],
    ['the run has failed', 'failed', [ended(true)], [item], [undefined]],
    [
      'the run has caught a cancellation',
      'completed',
      [{ kind: 'cancelled', atMs: 0 }, ended(true)],
      [item],
      [undefined],
    ],
  ])('get the old input only if a next run will follow: %s', (_, status, end, signals, inputs) => {
    const run = builtRun(status, [...COLLECT, ...end], [], { input: 'old', startId: 'first' });

    expect(withStartsForCollected(signals, run).map(({ start }) => start?.input)).toEqual(inputs);
  });

  it('reach the next run beside the signal that begins it', () => {
    const first = unread('first', 'x', startOf('first'));
    const passed = signalsToPassOn([item, first, other], builtRun('completed', COLLECT), (each) => each === first);

    expect(passed.map(({ eventId }) => eventId)).toEqual(['item', 'first']);
  });

  it('pass from a failed run to the next one, without a start of their own', async () => {
    const { deps, signals } = await stored(builtRun('failed', COLLECT, [signalEvent('item', 'item'), withStart('a')]));
    await beginRunForUnreadSignals(JOB, undefined, deps);

    expect(await signals()).toEqual(['item', 'a+']);
  });
});
