// The stored forms of a start that waits for its run, which workers of older releases read too.
import { describe, expect, it } from 'vitest';
import { ENGINE_SIGNAL_NAMES } from '../../../../src/core/records/engine-signals.js';
import { createNoteEntry, noteOf, type UnreadSignal } from '../../../../src/core/records/workflow-journal.js';
import {
  createSeenIdEvent,
  createSignalWithStartEvent,
  createTakenStartsEvent,
  decodeStartRequest,
  findUnfinishedReplacement,
  toNotedSignal,
  withNotedStarts,
  type NextRunCommand,
} from '../../../../src/workflow/records/waiting-starts.js';
import { builtRun, completed, signalEvent } from '../../../support/workflow/built-runs.js';

const START = { version: 1, attributes: {}, input: 'next' };
const TIMED = { ...START, timeoutMs: 5 };
const signal = (eventId: string, fields: Partial<UnreadSignal> = {}): UnreadSignal => ({
  kind: 'signal',
  name: 'go',
  eventId,
  ...fields,
});

it.each([
  ['without options', START, 'start'],
  ['with options', TIMED, 'startWithOptions'],
])('a signal whose start is %s keeps it in a field of its own', (_, start, field) => {
  const given = signal('e', { payload: 1, start });
  const event = createSignalWithStartEvent(given);

  expect(event.payload).toEqual({ payload: 1, [field]: start });
  expect(toNotedSignal(given)).toEqual({ ...signal('e', { payload: 1 }), [field]: start });
  expect(decodeStartRequest(event)).toEqual(given);
});

it.each([
  ['a plain start', START, true],
  ['a start with a timeout', TIMED, false],
  ['a replacement', { ...START, replaces: true as const }, false],
  ['a list of joined starts', undefined, true],
])('%s has the form that every release reads only if every release can obey it', (_, start, isOldForm) => {
  const event = createTakenStartsEvent('e', ['joined'], start);

  expect(event.name === ENGINE_SIGNAL_NAMES.start).toBe(isOldForm);
  expect(decodeStartRequest(event)).toEqual({ kind: 'start', eventId: event.eventId, startIds: ['joined'], start });
});

it('an event that only records an id lists no starts', () => {
  expect(decodeStartRequest(createSeenIdEvent('e'))).toEqual({ kind: 'start', eventId: 'e', startIds: [] });
});

describe('the unread signals in the journal of an ended run', () => {
  const waiting = signal('start', { name: ENGINE_SIGNAL_NAMES.nextStart, seq: 2, payload: { start: TIMED } });
  const journalOf = (signals: UnreadSignal[]) => [
    completed(0),
    createNoteEntry({ kind: 'unread', signals: signals.map(toNotedSignal) }, 0),
    createNoteEntry({ kind: 'attributes', attributes: {} }, 0),
  ];

  it('return to the inbox from a waiting start on, unless they have a start of their own', () => {
    const before = signal('before');
    const after = signal('after');
    const own = signal('own', { start: TIMED, seq: 4 });
    const journal = journalOf([before, waiting, after, own]);
    const read = withNotedStarts(builtRun('cancelled', journal, [signalEvent('first')]));

    expect(read.inbox.map(({ eventId }) => eventId)).toEqual(['first', 'start', 'after']);
    expect(noteOf(read.journal[1])).toMatchObject({ signals: [before, own] });
    expect([read.journal[0], read.journal[2]]).toEqual([journal[0], journal[2]]);
  });

  it('stay in the journal if the run has not ended', () => {
    const run = builtRun('running', journalOf([waiting]));

    expect(withNotedStarts(run)).toEqual(run);
  });
});

describe('the controller of a next run', () => {
  const replace = (requestId: string): NextRunCommand => ({
    kind: 'replace',
    requestId,
    event: { v: 1, kind: 'start', id: 'a', input: null },
    context: undefined,
  });
  const watch = (requestId: string): NextRunCommand => ({ kind: 'watch', requestId });

  it.each([
    ['a replacement whose caller has crashed', [replace('a')], 'a'],
    ['nothing after a finished replacement', [replace('a'), watch('a')], undefined],
    ['a replacement that another start follows', [replace('a'), watch('b')], 'a'],
    ['only the latest replacement', [replace('a'), replace('b'), watch('a')], 'b'],
    ['nothing without a replacement', [watch('a')], undefined],
  ])('completes %s', (_, commands, requestId) => {
    expect(findUnfinishedReplacement(commands)?.requestId).toBe(requestId);
  });
});
