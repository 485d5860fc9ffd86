// The stored forms of a start that waits for its run.
import { describe, expect, it } from 'vitest';
import { ENGINE_SIGNAL_NAMES, ENGINE_SIGNAL_PREFIXES } from '../../../../../src/core/formats/engine-signals.js';
import { createNoteEntry, noteOf, type UnreadSignal } from '../../../../../src/core/formats/workflow-journal.js';
import {
  createSeenIdEvent,
  createSignalWithStartEvent,
  createTakenStartsEvent,
  decodeStartRequest,
  findUnfinishedReplacement,
  withNotedStarts,
  type NextRunCommand,
} from '../../../../../src/workflow/storage/internal/waiting-starts.js';
import { builtRun, completed, signalEvent } from '../../../../support/workflow/built-runs.js';

const START = { version: 1, attributes: {}, input: 'next' };
const TIMED = { ...START, timeoutMs: 5 };
const signal = (eventId: string, fields: Partial<UnreadSignal> = {}): UnreadSignal => ({
  kind: 'signal',
  name: 'go',
  eventId,
  ...fields,
});

it.each([
  ['without options', START],
  ['with options', TIMED],
])('a signal keeps its start %s', (_, start) => {
  const given = signal('e', { payload: 1, start });

  expect(decodeStartRequest(createSignalWithStartEvent(given))).toEqual(given);
});

it.each([
  ['a plain start', START],
  ['a start with a timeout', TIMED],
  ['a replacement', { ...START, replaces: true as const }],
  ['a list of joined starts', undefined],
])('%s is read back from its event', (_, start) => {
  const event = createTakenStartsEvent('e', ['joined'], start);

  expect(decodeStartRequest(event)).toEqual({ kind: 'start', eventId: event.eventId, startIds: ['joined'], start });
});

describe('a start with options that release 1.9.0 has stored', () => {
  const stored = (name: string, payload: unknown) =>
    ({ kind: 'signal', name: ENGINE_SIGNAL_PREFIXES.signalWithStart + name, eventId: 'e', payload }) as const;

  it('is read with its signal', () => {
    const event = stored('go', { payload: 1, startWithOptions: TIMED });

    expect(decodeStartRequest(event)).toEqual(signal('e', { payload: 1, start: TIMED }));
  });

  it('is read without a signal', () => {
    const event = stored(ENGINE_SIGNAL_NAMES.nextStart, { payload: { startIds: ['joined'], start: TIMED } });

    expect(decodeStartRequest(event)).toEqual({ kind: 'start', eventId: 'e', startIds: ['joined'], start: TIMED });
  });
});

it('an event that only records an id lists no starts', () => {
  expect(decodeStartRequest(createSeenIdEvent('e'))).toEqual({ kind: 'start', eventId: 'e', startIds: [] });
});

describe('the unread signals in the journal of an ended run', () => {
  const waiting = signal('start', { name: ENGINE_SIGNAL_NAMES.nextStart, seq: 2, payload: { start: TIMED } });
  const journalOf = (signals: UnreadSignal[]) => [
    completed(0),
    createNoteEntry({ kind: 'unread', signals }, 0),
    createNoteEntry({ kind: 'attributes', attributes: {} }, 0),
  ];

  it('return to the inbox from a waiting start on, unless they have a start of their own', () => {
    const before = signal('before');
    const after = signal('after');
    const own = { ...signal('own', { seq: 4 }), startWithOptions: TIMED };
    const journal = journalOf([before, waiting, after, own]);
    const read = withNotedStarts(builtRun('cancelled', journal, [signalEvent('first')]));

    expect(read.inbox.map(({ eventId }) => eventId)).toEqual(['first', 'start', 'after']);
    expect(noteOf(read.journal[1])).toMatchObject({ signals: [before, { ...own, start: TIMED }] });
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
