// A journal replays under the rules of its format, and moves to a newer format only when it needs one.
import { expect, it } from 'vitest';
import { z } from 'zod';
import {
  JOURNAL_FORMAT_VERSION,
  createNoteEntry,
  createPatchEntry,
  formatOfEntry,
  type JournalEntry,
  type RunOrigin,
} from '../../../../src/core/formats/workflow-journal.js';
import { JournalFormat } from '../../../../src/workflow/execution/journal-format.js';
import { annotate } from '../../../../src/workflow/execution/new-entries.js';
import { EMPTY_RELEASED_PLAN } from '../../../../src/workflow/old-formats/released-turns.js';
import { attempted, completed, failed, issued, marker, retried } from '../../../support/workflow/built-runs.js';
import { replayed, stateOf, work, type Code } from '../../../support/workflow/replayed-code.js';

const CANCELLED: JournalEntry = { kind: 'cancelled', atMs: 0 };
const RUNNING = [issued(0, 'step', 'work'), attempted(0)];
const WAITING = [issued(0, 'signal', 'go')];
const ORIGIN: RunOrigin = {
  ...EMPTY_RELEASED_PLAN,
  kind: 'origin',
  id: 'a',
  run: 1,
  certain: 0,
  nextPlace: 0,
  seeds: [],
};
const ignore = (): undefined => undefined;

/** Format 1 has no marker. */
const inFormat = (format: number, entries: JournalEntry[]) =>
  format === 1 ? entries : [marker({ format }), ...entries];

const continueAfterCatch: Code = (flow) =>
  flow
    .signal('go')
    .catch(ignore)
    .then(() => flow.continueAsNew(null));
const bugInBranch: Code = (flow) => {
  void work(flow).then(() => Promise.reject(new TypeError('a bug')));
  return flow.signal('go');
};
const continueInEndedScope: Code = async (flow) => {
  const leaked = flow.signal('go');
  const leak = (): Promise<never> => {
    void leaked.then(() => flow.continueAsNew(null)).catch(ignore);
    return Promise.reject(flow.failure('no'));
  };
  await flow.scope('ended', leak).catch(ignore);
  await flow.signal('next');
};

it.each<[string, number, Code, JournalEntry[], string, string]>([
  ['a step returns after a cancellation', 2, work, [...RUNNING, CANCELLED, completed(0)], 'completed', 'cancelled'],
  [
    'an attempt fails after a cancellation',
    2,
    work,
    [...RUNNING, CANCELLED, retried(0)],
    'waits for work',
    'cancelled',
  ],
  ['continueAsNew follows a cancellation', 2, continueAfterCatch, [...WAITING, CANCELLED], 'continued', 'cancelled'],
  ['a branch that nothing awaits has a bug', 3, bugInBranch, [...RUNNING, completed(0)], 'waits for go', 'a bug'],
  [
    'an ended scope calls continueAsNew',
    4,
    continueInEndedScope,
    [...WAITING, completed(0)],
    'continued',
    'waits for next',
  ],
])('if %s, a run from before format %i keeps its result', async (_, format, code, entries, ...states) => {
  const [before, after] = states;
  expect(stateOf(await replayed(code, inFormat(format - 1, entries)))).toBe(before);
  expect(stateOf(await replayed(code, inFormat(format, entries)))).toContain(after);
});

it.each([
  [1, 1],
  [2, 0],
])('in format %i, a branch that changes the returned object leaves the count %i', async (format, count) => {
  const code: Code = async (flow) => {
    const result = { count: 0 };
    void work(flow).then(() => (result.count += 1));
    return result;
  };

  expect((await replayed(code, inFormat(format, [...RUNNING, completed(0)]))).ending).toMatchObject({
    value: { count },
  });
});

it.each([
  [3, 2, {}],
  [4, 1, { parsed: { value: 2 } }],
])('in format %i, a new schema gives a recorded signal the value %i', async (format, value, parsed) => {
  const go = z.number().transform((n) => n + 1);
  const journal = inFormat(format, [...WAITING, completed(0, { value: 1 })]);
  const execution = await replayed((flow) => flow.signal('go'), journal, { signals: { go } });

  expect([execution.ending, await execution.parse(go, 1)]).toEqual([{ kind: 'completed', value }, parsed]);
});

it.each([
  ['not marked as repeatable in format 3', 3, {}],
  ['marked as repeatable in format 4', 4, { isRepeatable: true }],
])('a new cancellation is %s', async (_, format, fields) => {
  expect(annotate(await replayed(work, inFormat(format, [])), CANCELLED)).toEqual({ ...CANCELLED, ...fields });
});

it.each<[string, Code, JournalEntry[]]>([
  ['a step', work, []],
  ['a signal wait', (flow) => flow.signal('go'), []],
  ['a scope', (flow) => flow.scope('term', () => work(flow)), []],
  ['a cancellation', work, [CANCELLED]],
  ['a condition', (flow) => flow.condition('paid', () => false), []],
  ['a callback', (flow) => flow.callback('paid'), []],
  ['a cleanup step', (flow) => flow.step('unlock', () => 1, { onCancel: 'finish' }), []],
  ['the cancellation of a blocked run', work, [...RUNNING, { ...CANCELLED, wasBlocked: true }]],
  [
    'a second cancellation',
    (flow) => flow.signal('go').catch(() => flow.signal('paid')),
    [...WAITING, { ...CANCELLED, isRepeatable: true }, issued(1, 'signal', 'paid'), CANCELLED],
  ],
  ['a cleanup scope', (flow) => flow.scope('unlock', () => work(flow), { onCancel: 'finish' }), []],
])('%s leaves a run of format 4 in that format', async (_, code, entries) => {
  const markers = (await replayed(code, inFormat(4, entries))).newMarkers(0);

  expect(markers.flatMap(({ format = 0 }) => (format > 4 ? format : []))).toEqual([]);
});

it.each([
  { name: 'a patch', create: () => createPatchEntry('tax', 0, 0), format: 4 },
  { name: 'a patch in `patches.current`', create: () => createPatchEntry('tax', 0, 0, 'current'), format: 5 },
  { name: 'new attributes', create: () => createNoteEntry({ kind: 'attributes', attributes: {} }, 0), format: 2 },
  { name: 'the origin of a retry', create: () => createNoteEntry(ORIGIN, 0), format: 7 },
])('the marker of $name has format $format', ({ create, format }) => {
  expect(formatOfEntry(create())).toBe(format);
});

it.each([
  { name: 'a plain result', format: 1, entry: completed(0), isCancelled: false, added: [] },
  { name: 'a cancellation', format: 1, entry: CANCELLED, isCancelled: false, added: [2] },
  { name: 'a result after a cancellation', format: 1, entry: completed(0), isCancelled: true, added: [2] },
  { name: 'a cancellation', format: 2, entry: CANCELLED, isCancelled: false, added: [] },
])('in format $format, $name adds the markers $added', ({ format, entry, isCancelled, added }) => {
  const markers = new JournalFormat(inFormat(format, RUNNING)).formatVersionEntriesToWriteBefore(entry, isCancelled);

  expect(markers.map(formatOfEntry)).toEqual(added);
});

it('a history in the newest known format replays', async () => {
  expect(stateOf(await replayed(work, inFormat(JOURNAL_FORMAT_VERSION, [...RUNNING, completed(0)])))).toBe('completed');
});

it.each<[string, object, object]>([
  [
    'a cancellation of another workflow',
    { error: { name: 'Error', message: '', code: 'WORKFLOW_CANCELLED' } },
    { isForeign: true },
  ],
  ['a kept cancellation', { error: { name: 'Error', message: '', code: 'WORKFLOW_CANCELLED' }, keptMs: 0 }, {}],
  ['any other error', {}, {}],
])('a step that fails with %s is recorded so that a replay throws the same error', async (_, fields, added) => {
  const entry = failed(0, fields);

  expect(annotate(await replayed(work, inFormat(4, RUNNING)), entry)).toEqual({ ...entry, ...added });
});

it('a timer that has lost a Promise.race is marked, so that it cannot win in a retry', async () => {
  const code: Code = async (flow) => {
    await Promise.race([work(flow), flow.sleep('late', 1), flow.signal('go', { timeoutMs: 1 }), work(flow)]);
    await flow.sleep('next', 1);
  };
  const execution = await replayed(code, inFormat(4, [...RUNNING, completed(0)]));
  const results = [completed(1), completed(2, { timedOut: true }), completed(2), completed(3), completed(4)];

  expect(results.map((entry) => 'isStopped' in annotate(execution, entry))).toEqual([true, true, false, false, false]);
});

it.each([
  [3, false],
  [4, true],
])('in format %i, a map for cleanup after a cancellation begins as cleanup: %s', async (format, isCleanup) => {
  const code: Code = (flow) => flow.signal('go').catch(() => flow.map('call', [1, 2], ignore, { onCancel: 'finish' }));
  const { open } = await replayed(code, inFormat(format, [...WAITING, CANCELLED]));

  expect(open.map((command) => command.isCleanup)).toEqual([isCleanup]);
});

it.each([
  [3, 'waits for paid'],
  [4, 'waits for deadline of term, paid'],
])('in format %i, a scope that catches a late cancellation has the state "%s"', async (format, state) => {
  const code: Code = async (flow) => {
    await work(flow);
    await flow.scope('term', () => flow.signal('go').catch(() => flow.signal('paid')), { timeoutMs: 9 });
  };

  expect(stateOf(await replayed(code, inFormat(format, [...RUNNING, CANCELLED, completed(0)])))).toBe(state);
});
