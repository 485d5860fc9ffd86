// Which event of an inbox a run receives next, and what each kind of event means for it.
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import type { WorkflowRecord } from '../../../../../src/ports/workflow/workflow-store.js';
import { createCallbackWakeUp } from '../../../../../src/workflow/storage/events/barrier-event.js';
import {
  createAnswerCarryOverEvent,
  createRejectionEvent,
  createUpdateEvent,
} from '../../../../../src/workflow/storage/events/update-events.js';
import {
  createSignalWithStartEvent,
  createTakenStartsEvent,
} from '../../../../../src/workflow/storage/internal/waiting-starts.js';
import type { CallbackCommand } from '../../../../../src/workflow/execution/commands/waits.js';
import type { Execution } from '../../../../../src/workflow/execution/execution.js';
import { parseSignal } from '../../../../../src/workflow/worker/inbox/inbox-effects.js';
import {
  CANCEL,
  HAS_KEPT_RESULTS,
  PAUSE,
  RESUME,
  TERMINATE,
  activated,
  at,
  begun,
  forever,
  ignore,
  inboxOf,
  manualWorker,
  signal,
  withState,
  type Code,
  type TestEvent,
} from '../../../../support/workflow/manual-worker.js';

const START = { version: 1, input: null, attributes: {} };
const RECORD = { startId: 'own' } as WorkflowRecord;
const ANSWER = { id: 'update/1', name: 'add', atMs: 0 };
const ADD = { options: { updates: { add: {} } } };

const take = (execution: Execution, ...events: TestEvent[]) =>
  inboxOf(execution.record, events).takeNextApplicable(execution, at(0));
const withStart = (eventId: string, start = START) =>
  createSignalWithStartEvent({ kind: 'signal', eventId, name: 'go', start });
const adding: Code = (flow) => (flow.onUpdate('add', ignore), flow.signal('go'));

it('an inbox has a kind of event until the last one is taken', async () => {
  const execution = await begun((flow) => flow.signal('go'));
  const inbox = inboxOf(execution.record, [signal('go'), PAUSE, signal('go'), PAUSE]);
  const takeSignal = () => inbox.takeNextApplicable(execution, at(0), ({ kind }) => kind === 'signal');
  expect(inbox.has('cancel')).toBe(false);

  expect(inbox.removeAll('pause')).toEqual([2, 4]);
  expect(inbox.has('pause')).toBe(false);
  await takeSignal();
  expect(inbox.has('signal')).toBe(true);
  expect(inbox.has('signal', 3)).toBe(false);
  await takeSignal();
  expect(inbox.has('signal')).toBe(false);
});

describe('while a retry receives its kept results', () => {
  it.each([
    ['a signal', signal('go')],
    ['an update', createUpdateEvent('add', 'update/1')],
    ['the answer to a callback', createUpdateEvent('pulsework.callback.hash', 'update/1')],
    ['the wake-up of a callback', createCallbackWakeUp('key', '1')],
  ])('%s stays in the inbox until they are over', async (_, event) => {
    const execution = await begun(adding, ADD);

    expect(await take(execution, event)).toMatchObject({ seq: 1 });
    expect(await take(withState(execution, HAS_KEPT_RESULTS), event)).toBeUndefined();
  });

  it('the barrier of a timer is received', async () => {
    const execution = withState(await begun(forever), HAS_KEPT_RESULTS);

    expect(await take(execution, { kind: 'child-ended', payload: { sentMs: 5 } })).toMatchObject({
      item: { kind: 'barrier' },
    });
  });

  it('no signal is reported as having lost a race', async () => {
    const execution = await begun(adding, ADD);
    const buffered = () => inboxOf(execution.record, [signal('go')]).newlyBufferedSignals(execution);

    expect(buffered()).toEqual(['go']);
    withState(execution, HAS_KEPT_RESULTS);
    expect(buffered()).toEqual([]);
  });
});

it('a buffered signal is not reported for a step or a condition with the same name', async () => {
  const execution = await begun((flow, work) =>
    flow.all([work('pay'), flow.condition('ship', () => false), flow.signal('go')]),
  );

  expect(inboxOf(execution.record, [signal('pay'), signal('ship')]).newlyBufferedSignals(execution)).toEqual([]);
});

describe('update answers', () => {
  it.each([
    ['the previous run are recorded before any signal', 1, ['answers', 'completed go']],
    ['this run are left to the next one', 2, ['completed go']],
  ])('those of %s', async (_, run, entries) => {
    const worker = await manualWorker((flow) => flow.signal('go'), { record: { run: 2 } });

    await worker.send(signal('go'), createAnswerCarryOverEvent([ANSWER], run, 0)!);

    expect(await worker.history()).toEqual(['command go', ...entries, 'ended']);
  });

  it('an update that the run has answered is consumed without running again', async () => {
    const update = createUpdateEvent('add', ANSWER.id);
    const worker = await manualWorker(adding, ADD);
    await worker.send(update);

    expect(await take(await worker.replay(), update)).toEqual({ seq: 1, item: expect.anything() });
  });

  it('an update whose rejection was stored just before a crash is consumed without running', async () => {
    const execution = await begun(adding, ADD);
    const rejection = createRejectionEvent({ ...ANSWER, rejected: true }, 1, 'id');

    expect(await take(execution, createUpdateEvent('add', ANSWER.id), rejection)).toEqual({
      seq: 1,
      item: expect.anything(),
    });
    expect(await take(execution, createUpdateEvent('add', 'update/2'), rejection)).toHaveProperty('entry');
  });
});

it('the answer to a callback is recorded without a value if it has none', async () => {
  const execution = await (await activated(async (flow) => (await flow.callback('reply')).result)).replay();
  const { answerName } = (execution.open[0] as CallbackCommand).work.callback;

  const applied = await take(execution, createUpdateEvent(answerName, 'update/1'));

  expect(applied?.entry).toStrictEqual({ kind: 'completed', at: 1, atMs: 0, eventId: 'update/1' });
});

it('a resume is not recorded if no step is stuck', async () => {
  const worker = await activated((flow, work) => flow.all([flow.sleep('nap', 100), work('charge')]));

  await worker.send(RESUME);

  expect([await worker.history(), (await worker.read()).inbox]).toEqual([
    ['command nap', 'command charge', 'attempt charge'],
    [],
  ]);
});

it.each([
  ['does not record its own start', ['own'], undefined],
  ['records a start that has joined it', ['own', 'other'], expect.objectContaining({ startIds: ['other'] })],
])('a run %s', async (_, startIds, entry) => {
  const applied = await take(await begun(forever, { record: RECORD }), createTakenStartsEvent('1', startIds));

  expect([applied?.seq, applied?.entry]).toEqual([1, entry]);
});

describe('a cancellation', () => {
  it('is received once and then consumed if it came before the start', async () => {
    const worker = await manualWorker((flow) => flow.signal('go').catch(() => flow.signal('goodbye')));

    await worker.send(CANCEL);

    expect((await worker.history()).filter((entry) => entry === 'cancelled')).toHaveLength(1);
    expect([await worker.status(), (await worker.read()).inbox]).toEqual(['running', []]);
  });

  it('stays in the inbox during the cleanup of an earlier one, if it is forced', async () => {
    const worker = await activated((flow, work) => flow.signal('go').catch(() => work('cleanup')));
    await worker.send(CANCEL);

    expect(
      await take(await worker.replay(), signal('other'), { ...CANCEL, eventId: '/cancel/pulsework.force/2' }),
    ).toBeUndefined();
  });

  it('after continueAsNew stops the pending work, and stays in the inbox for the next run', async () => {
    const execution = await begun((flow) =>
      flow.race({ child: flow.child('bill', null), next: flow.continueAsNew(null) }),
    );
    const inbox = inboxOf(execution.record, [CANCEL]);

    const applied = await inbox.takeNextApplicable(withState(execution, { acceptsCancellation: true }), at(0));

    expect([applied?.entry?.kind, inbox.has('cancel')]).toEqual(['cancelled', true]);
    expect(await inbox.takeNextApplicable(withState(execution, { lastCancelSeq: 1 }), at(0))).toBeUndefined();
  });

  it.each([
    ['signal', signal('go'), undefined],
    ['update', createUpdateEvent('add', 'update/1'), undefined],
    ['resume', RESUME, 2],
  ])(
    'overtakes an earlier signal or update only if that is allowed, and any other event always: %s',
    (_, before, seq) => {
      const inbox = inboxOf(RECORD, [before, CANCEL]);

      expect([false, true].map((overtakesMessages) => inbox.firstCancelSeq({ overtakesMessages }))).toEqual([seq, 2]);
    },
  );
});

describe('the schema of a signal', () => {
  const declared = z.number();
  const ofWait = z.number();
  const accepted = (version: number) =>
    ({ kind: 'signal', eventId: '1', name: 'go', payload: 'text', accepted: [{ version }] }) as const;

  it.each([
    ['this version had accepted the signal', declared, 1, 4, false],
    ['another version had accepted the signal', declared, 2, 4, true],
    ['it belongs to a single wait', ofWait, 1, 4, true],
    ['each replay would parse the signal again', declared, 1, 3, true],
  ])(
    'drops a payload that it now rejects, unless the earlier acceptance still counts: %s',
    async (_, schema, version, format, isDropped) => {
      const execution = await begun(forever, { format, options: { signals: { go: declared, never: declared } } });

      expect('problem' in (await parseSignal(accepted(version), schema, execution))).toBe(isDropped);
    },
  );
});

it('a signal does not start its handler after the method has returned', async () => {
  const execution = await begun((flow, work) => (flow.onSignal('go', ignore), void work('charge')));

  expect(await take(execution, signal('go'))).toBeUndefined();
});

describe('the end of another workflow', () => {
  const ended = (id: string, end: object): TestEvent => ({
    kind: 'child-ended',
    eventId: `workflow/bill/${id}/1/end`,
    payload: { run: 1, at: 0, ...end },
  });
  const family: Code = (flow) =>
    flow.all([
      flow.child('bill', null, { id: 'b' }),
      flow.child('bill', null, { id: 'c' }),
      flow.handle('bill', 'w').result(),
      flow.sleep('nap', 100),
    ]);

  it.each([
    ['the child of an earlier run has ended', ended('b', { seed: 'earlier' }), {}, ['b']],
    ['that child has not been started again yet', ended('b', { seed: 'earlier' }), { isStartDeferred: true }, []],
    ['the event only replies to a request', ended('b', { seed: 'earlier', isReply: true }), {}, []],
    ['the child of this run has ended', ended('b', {}), {}, []],
    ['an earlier workflow with the awaited id has ended', ended('w', { at: 9 }), {}, ['w']],
  ])('repeats only the requests that it may have blocked, if %s', async (_, event, state, ids) => {
    const execution = await begun(family);
    withState(execution.commands[0]!, state);

    expect((await take(execution, event))?.commandsToResend?.map(({ child }) => child.id)).toEqual(ids);
  });

  it.each([
    ['belongs to an earlier run', { seed: 'earlier' }],
    ['names a command that is not a child', { at: 3 }],
  ])('is consumed without a result if it %s', async (_, end) => {
    expect(await take(await begun(family), ended('b', end))).toMatchObject({ seq: 1, entry: undefined });
  });

  it.each([
    [
      'records the id and the start id of a confirmation',
      4,
      { isReply: true, startId: 'start' },
      { id: 'b', startId: 'start' },
    ],
    ['records only the id if the confirmation has no start id', 4, { isReply: true }, 'b'],
    ['records only the id in format 3', 3, { isReply: true, startId: 'start' }, 'b'],
    ["does not take the child's result as a confirmation", 4, { value: 'result' }, undefined],
  ])('the start of a detached child %s', async (_, format, end, value) => {
    const execution = await begun((flow) => flow.startChild('bill', null, { id: 'b' }), { format });

    expect((await take(execution, ended('b', end)))?.entry).toStrictEqual(
      value && { kind: 'completed', at: 0, atMs: 0, value },
    );
  });
});

describe('a batch', () => {
  const collecting: Code = (flow) => flow.collect('item', { maxItems: 2, quietMs: 100 });
  const first = signal('item', { payload: 1 });
  const second = signal('item', { payload: 2 });

  it('ends before a cancellation, unless the code has received it', async () => {
    const execution = await begun(collecting);

    expect((await take(execution, first, CANCEL, second))?.entry).toMatchObject({ kind: 'cancelled' });
    expect((await take(withState(execution, { lastCancelSeq: 2 }), first, CANCEL, second))?.entry).toMatchObject({
      value: [1, 2],
    });
  });

  it('is never empty, even if it is due', async () => {
    const execution = await begun(collecting);
    withState(execution.open[0]!, { isBatchDue: true });
    const inbox = inboxOf(execution.record, [CANCEL, first]);

    expect(await inbox.takeNextApplicable(execution, at(0), ({ kind }) => kind === 'signal')).toBeUndefined();
  });

  it('takes no other signal, and no update with its name', async () => {
    const applied = await take(
      await begun(collecting),
      first,
      signal('other'),
      second,
      createUpdateEvent('item', 'update/1'),
    );

    expect([applied?.seq, applied?.laterSeqs]).toEqual([1, [3]]);
  });
});

describe('the next run', () => {
  it.each<[string, TestEvent[], number | undefined, string[]]>([
    [
      'a cancellation',
      [withStart('1'), CANCEL, signal('go'), withStart('4'), signal('go')],
      undefined,
      ['4', 'event/5'],
    ],
    ['a termination', [TERMINATE, withStart('2')], undefined, ['2']],
    ['a cancellation that the code has received', [withStart('1'), withStart('2')], 1, ['2']],
    ['no stop', [withStart('1')], undefined, []],
    ['a cancellation, and the start is that of this run', [CANCEL, withStart('own')], undefined, []],
    [
      'a cancellation, and no start is left',
      [CANCEL, createSignalWithStartEvent({ kind: 'signal', eventId: '2', name: 'go' })],
      undefined,
      [],
    ],
    [
      'a cancellation, and one signal names this run',
      [CANCEL, withStart('2'), signal('go', { startId: 'own' })],
      undefined,
      ['2'],
    ],
  ])('gets the signals from the first start after %s', (_, events, lastCancelSeq, eventIds) => {
    const passedOn = inboxOf(RECORD, events).signalsAfterRestart(lastCancelSeq);

    expect([...passedOn]).toMatchObject(eventIds.map((eventId) => ({ eventId })));
  });

  it.each([
    ['a later start', createTakenStartsEvent('new', ['new'], START), 0, false],
    ['a start at the position of the cancellation', createTakenStartsEvent('new', ['new'], START), 1, true],
    ['a start of a run that is not cancelled', createTakenStartsEvent('new', ['new'], START), undefined, true],
    ['the start of this run', { ...createTakenStartsEvent('own', ['own'], START), eventId: 'own' }, 0, true],
    ['a list of joined starts', createTakenStartsEvent('new', ['new']), 0, true],
  ])('gets only a start that follows a cancellation: %s', async (_, event, lastCancelSeq, isTaken) => {
    const execution = withState(await begun(forever, { record: RECORD }), { lastCancelSeq });

    expect((await take(execution, event)) !== undefined).toBe(isTaken);
  });

  it.each<[string, Code, boolean]>([
    ['only cleans up', (_, work) => work('cleanup'), false],
    [
      'only cleans up, within a timeout',
      (flow, work) => flow.scope('end', () => work('cleanup'), { timeoutMs: 100 }),
      false,
    ],
    ['waits', forever, true],
  ])(
    'keeps its signals from the handlers of cancelled code, unless that waits: the code %s',
    async (_, code, isTaken) => {
      const execution = await begun((flow, work) => (flow.onSignal('go', ignore), code(flow, work)));

      expect((await take(withState(execution, { lastCancelSeq: 0 }), withStart('new'))) !== undefined).toBe(isTaken);
    },
  );

  it('finds the signals that were passed on, and the stops, after the last write', () => {
    const inbox = inboxOf(RECORD, [signal('go'), CANCEL, withStart('3'), RESUME]);

    expect(inbox.seqsConsumedAtEnd(inbox.signalsAfterRestart(undefined))).toEqual([1, 4]);
  });
});

it.each([
  ['a pause', true, [PAUSE]],
  ['a pause and a resume', false, [PAUSE, RESUME]],
  ['a resume and a pause', true, [RESUME, PAUSE]],
])('after %s, a workflow is paused: %s', (_, isPaused, events) => {
  expect(inboxOf(RECORD, events).isPaused).toBe(isPaused);
});

it('a termination stays in the inbox, where the last write of the run finds it', async () => {
  const execution = await begun(forever);
  const inbox = inboxOf(execution.record, [{ kind: 'terminate' }]);

  expect([await inbox.takeNextApplicable(execution, at(0)), inbox.has('terminate')]).toEqual([undefined, true]);
});
