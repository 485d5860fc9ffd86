// The state of workflow code after an exact sequence of journal entries.
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { WorkflowError, workflowContract } from '../../../../src/workflow.js';
import type { JournalEntry, KeptTurn, RunOrigin } from '../../../../src/core/formats/workflow-journal.js';
import { EMPTY_RELEASED_PLAN } from '../../../../src/workflow/old-formats/released-turns.js';
import { attempted, completed, failed, issued, marker, retried } from '../../../support/workflow/built-runs.js';
import { replayed, stateOf, work, type Code } from '../../../support/workflow/replayed-code.js';

const CANCELLED: JournalEntry = { kind: 'cancelled', atMs: 0, isRepeatable: true };
const refundable: Code = (flow) => flow.step('work', () => 1, { compensate: () => 0 });
const afterCancellation =
  (next: Code): Code =>
  (flow) =>
    flow.signal('go').catch(() => next(flow));
const after = (code: Code, ...entries: JournalEntry[]) => replayed(code, [marker(), ...entries]);

it.each<[string, Code, string[]]>([
  ['the workflow code has ended', (flow) => flow.signal('go'), ['go']],
  [
    'the workflow code waits for something else',
    (flow) => Promise.all([flow.signal('go'), flow.signal('paid')]),
    ['go', 'paid'],
  ],
])('the error for a missing step says that %s', async (instead, code, signals) => {
  const waits = signals.map((name, at) => issued(at, 'signal', name));
  const execution = await after(code, ...waits, completed(0), issued(waits.length, 'step', 'work'));

  expect(stateOf(execution)).toContain(`the history has step "work", but ${instead}`);
});

it.each<[string, Code, string]>([
  ['rejects a sleep', (flow) => flow.sleep('rest', 1), 'cancelled'],
  ['rejects a signal wait', (flow) => flow.signal('paid'), 'cancelled'],
  ['leaves a step alone', work, 'waits for work'],
  [
    'leaves a sleep beside a step alone',
    (flow) => Promise.all([flow.sleep('rest', 1), work(flow)]),
    'waits for rest, work',
  ],
])('a second cancellation %s', async (_, next, state) => {
  expect(stateOf(await after(afterCancellation(next), issued(0, 'signal', 'go'), CANCELLED, CANCELLED))).toBe(state);
});

it.each<[string, { graceMs?: number }, Code, string]>([
  ['a grace period that can end a step', { graceMs: 1 }, work, 'waits for deadline of term, work'],
  ['a grace period that cannot', { graceMs: 1 }, refundable, 'waits for work'],
  ['no grace period', {}, work, 'waits for work'],
])('a failed run keeps the deadline of a scope only if it limits work: %s', async (_, grace, code, state) => {
  const execution = await after(
    (flow) =>
      Promise.all([flow.scope('term', () => code(flow), { timeoutMs: 9, ...grace }), flow.step('other', () => 1)]),
    attempted(1),
    attempted(2),
    failed(2),
  );

  expect(stateOf(execution)).toBe(state);
});

it('a cancellation names the steps that it has kept from running, once', async () => {
  const code: Code = (flow) => Promise.all([work(flow), flow.signal('go')]);
  const names = async (...entries: JournalEntry[]) =>
    (await after(code, issued(0, 'step', 'work'), CANCELLED, ...entries))
      .newMarkers(0)
      .map((each) => each.rejectedStep);

  expect([await names(), await names(marker({ rejectedStep: 'work' }))]).toEqual([['work'], []]);
});

describe('flow.map', () => {
  const mapOf =
    (length: number, options: object = {}): Code =>
    (flow) =>
      flow.map(
        'call',
        Array.from({ length }, (_, n) => n),
        (n) => n,
        { concurrency: 2, ...options },
      );
  const freed = (index: number, map = 'call', ordinal = 0) =>
    ({ kind: 'signal', name: 'slot', freedItem: { map, ordinal, index } }) as const;
  const BEGUN = completed(0, { value: 2 });

  it.each([
    [0, 'completed'],
    [1, 'waits for call'],
    [2, 'waits for call: concurrency'],
  ])('over %i items records its concurrency only if that matters', async (length, state) => {
    expect(stateOf(await after(mapOf(length)))).toBe(state);
  });

  it('keeps the recorded concurrency after a deploy has changed it', async () => {
    expect((await after(mapOf(9), completed(0, { value: 3 }))).open).toHaveLength(3);
  });

  it('starts an item for a freed slot, but none when the item that gave it up has finished', async () => {
    const slot = marker({ note: freed(0) });

    expect((await after(mapOf(9), BEGUN, slot)).open.map(({ at }) => at)).toEqual([1, 2, 3]);
    expect((await after(mapOf(9), BEGUN, slot, completed(1))).open.map(({ at }) => at)).toEqual([2, 3]);
  });

  it('lets only an item that holds a slot give it up', async () => {
    const execution = await after(mapOf(9), BEGUN);
    const items = [freed(1), freed(2), freed(1, 'other'), freed(1, 'call', 1)];

    expect(items.map((item) => execution.hasHandler(item))).toEqual([true, false, false, false]);
    expect((await after(mapOf(9), BEGUN, marker({ note: freed(5) }))).open).toHaveLength(2);
  });

  it.each([
    ['finish', true, true],
    ['finish', false, false],
    ['stop', true, false],
  ])(
    'with onCancel "%s" begins as cleanup only in a stopped run (cancelled: %s)',
    async (onCancel, isCancelled, isCleanup) => {
      const map = mapOf(2, { onCancel });
      const execution = await (isCancelled
        ? after(afterCancellation(map), issued(0, 'signal', 'go'), CANCELLED)
        : after(map));

      expect(execution.open.map((command) => command.isCleanup)).toEqual([isCleanup]);
    },
  );
});

describe('a retry', () => {
  const retryOf = (command: 'step' | 'sleep', name: string, fields: Partial<RunOrigin>, ...turns: KeptTurn[]) => {
    const start: KeptTurn = { key: -1, commands: [{ place: 0, command, name }] };
    const plan = { ...EMPTY_RELEASED_PLAN, turns: [start, ...turns], certain: 1, nextPlace: 9, seeds: [] };
    return marker({ note: { kind: 'origin', id: 'a', run: 1, ...plan, ...fields } });
  };

  it('does not let a failed attempt advance flow.now(), which kept work has seen', async () => {
    const attempts = [attempted(0, { atMs: 20 }), retried(0, { atMs: 30 })];
    const retry = await replayed(work, [retryOf('step', 'work', { startedMs: 5 }), ...attempts]);

    expect([retry.nowMs, (await after(work, ...attempts)).nowMs]).toEqual([5, 30]);
  });

  it.each<[string, Code, number, Partial<KeptTurn>, boolean]>([
    ['is certain to come', work, 2, {}, true],
    ['must be compensated', refundable, 1, {}, true],
    ['needs no compensation', work, 1, {}, false],
    ['is a failure', refundable, 1, { result: failed(0) }, false],
    ['may be replaced by a new attempt', work, 2, { result: failed(0), isTentative: true }, false],
  ])('that fails waits only for a kept result that matters: one that %s', async (_, code, certain, fields, isOwed) => {
    const kept: KeptTurn = {
      key: 0,
      place: 0,
      command: 'step',
      name: 'work',
      result: completed(0),
      commands: [],
      ...fields,
    };
    const { resultsFromEarlierRun, commands } = await replayed(code, [retryOf('step', 'work', { certain }, kept)]);

    expect(resultsFromEarlierRun?.owesResult?.(commands[0]!)).toBe(isOwed);
  });
});

it('the cancellation of an awaited workflow fails the run that waits for its result', async () => {
  const error = { name: 'WorkflowError', message: 'cancelled', code: 'WORKFLOW_CANCELLED' };
  const code: Code = async (flow) => (await flow.startChild('part', null)).result();

  expect(stateOf(await after(code, completed(0, { value: { id: 'p' } }), failed(1, { error })))).toBe('failed');
});

it('a run that was ended while it was blocked ignores the bug that had blocked it', async () => {
  const code: Code = (flow) => flow.scope('term', () => work(flow).then(() => Promise.reject(new TypeError('a bug'))));
  const entries = [issued(0, 'step', 'work'), attempted(0), completed(0)];

  expect(stateOf(await after(code, ...entries))).toContain('a bug');
  expect(stateOf(await after(code, ...entries, { ...CANCELLED, wasBlocked: true, graceMs: 0 }))).toBe('cancelled');
});

it.each([
  ['goes on', [], 'waits for deadline of term, rest'],
  ['has timed out', [completed(0)], 'failed'],
])('a sleep that a cleanup scope has left open follows the enclosing scope, which %s', async (_, entries, state) => {
  const code: Code = (flow) => {
    const cleanUp = async () => ({ rest: flow.sleep('rest', 1), done: await work(flow) });
    const term = async () => (await flow.scope('unlock', cleanUp, { onCancel: 'finish' })).rest;
    return flow.scope('term', term, { timeoutMs: 9 });
  };

  expect(stateOf(await after(code, ...entries, attempted(2), completed(2)))).toBe(state);
});

it('a remote step that was sent is not reported as kept from running', async () => {
  const code: Code = (flow) => flow.step('work', { topic: 'requests', input: 1 });
  const execution = await after(code, issued(0, 'step', 'work'), attempted(0, { sent: true }), CANCELLED);

  expect([stateOf(execution), execution.newMarkers(0)]).toEqual(['cancelled', []]);
});

describe('a wait that has lost a race', () => {
  const REST_IS_OVER = completed(1);
  const afterRace =
    (next: (flow: Parameters<Code>[0], go: Promise<unknown>) => Promise<unknown>): Code =>
    async (flow) => {
      const go = flow.signal('go');
      await flow.race({ go, rest: flow.sleep('rest', 1) });
      return next(flow, go);
    };

  it.each<[string, JournalEntry, string]>([
    ['opens again while the run goes on', completed(3), 'waits for go, slow'],
    ['stays closed once the run has failed', failed(3), 'waits for slow'],
  ])('%s, if another branch awaits it', async (_, result, state) => {
    const code = afterRace((flow, go) =>
      Promise.all([work(flow).then(async () => await go), flow.step('other', () => 1), flow.step('slow', () => 1)]),
    );
    const execution = await after(code, REST_IS_OVER, attempted(2), attempted(3), attempted(4), result, completed(2));

    expect(stateOf(execution)).toBe(state);
  });

  it.each<[string, JournalEntry[], string]>([
    ['waits for its signal', [], 'waits for go'],
    ['receives a cancellation that arrived during a step', [CANCELLED], 'cancelled'],
  ])('%s when the code returns to it', async (_, entries, state) => {
    const code = afterRace((flow, go) => work(flow).then(async () => await go));

    expect(stateOf(await after(code, REST_IS_OVER, attempted(2), ...entries, completed(2)))).toBe(state);
  });
});

it('a cancellation lets a cleanup map run all its items, and takes effect afterwards', async () => {
  const code: Code = (flow) => flow.map('call', [0, 1], (n) => n, { concurrency: 1, onCancel: 'finish' });
  const entries = [completed(0, { value: 1 }), attempted(1), CANCELLED, completed(1)];

  expect(stateOf(await after(code, ...entries))).toBe('waits for call');
  expect(stateOf(await after(code, ...entries, attempted(2), completed(2)))).toBe('cancelled');
});

it('a history of an older format receives the result of a child without a check, as it first did', async () => {
  const part = workflowContract({ name: 'part', version: 1, input: z.null(), result: z.number() });
  const execution = await replayed(
    (flow) => flow.child(part, null),
    [marker({ format: 3 }), completed(0, { value: 'many' })],
  );

  expect(stateOf(execution)).toBe('completed');
});

it('a run of an older format fails if it awaits the result of a cancelled workflow, and is not cancelled', async () => {
  const error = { name: 'WorkflowError', message: 'cancelled', code: 'WORKFLOW_CANCELLED' };
  const execution = await replayed(
    (flow) => flow.handle('other', 'b').result(),
    [marker({ format: 3 }), failed(0, { error })],
  );

  expect(execution.ending).toMatchObject({ kind: 'failed', error: { code: 'WORKFLOW_FAILED' } });
});

it('a signal handler that throws a cancellation ends a run that nobody has cancelled', async () => {
  const code: Code = (flow) => {
    flow.onSignal('stop', () => Promise.reject(new WorkflowError('WORKFLOW_CANCELLED', 'stopped')));
    return flow.signal('go');
  };

  expect(stateOf(await after(code, marker({ note: { kind: 'signal', name: 'stop' } })))).toBe('cancelled');
});

it('a step fails instead of being retried once the deadline of its scope has passed', async () => {
  const code: Code = (flow) => flow.scope('term', () => refundable(flow), { timeoutMs: 9 });

  expect(stateOf(await after(code, attempted(1), completed(0), retried(1)))).toBe('failed');
});

it('a history in a newer format blocks the run', async () => {
  const execution = await replayed(work, [marker({ format: 99 })]);

  expect(stateOf(execution)).toContain('a newer version of Pulsework wrote this history');
});
