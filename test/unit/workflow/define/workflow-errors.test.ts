// A rehearsal and the test kit tell these errors apart by their messages.
import { expect, it } from 'vitest';
import { z } from 'zod';
import { subcodeOf } from '../../../../src/core/base/error-subcodes.js';
import {
  createFormatVersionEntry,
  createNoteEntry,
  type JournalEntry,
} from '../../../../src/core/formats/workflow-journal.js';
import { signalAfterEndError, workflowNotFoundError } from '../../../../src/workflow/define/workflow-errors.js';
import { completed, issued } from '../../../support/workflow/built-runs.js';
import { replayed, work, type Code } from '../../../support/workflow/replayed-code.js';

interface BlockedReplay {
  readonly name: string;
  readonly code: Code;
  readonly journal: readonly JournalEntry[];
  readonly options?: object;
  readonly start: string;
  readonly kind: 'recorded value' | 'thrown' | 'neither';
}

/** Later formats record the output of a schema, so a changed schema does not block them. */
const REVALIDATING_FORMAT = createFormatVersionEntry(3, 0);
const WAIT = issued(0, 'signal', 'go');
const waitForSignal: Code = (flow) => flow.signal('go');

it.each<BlockedReplay>([
  {
    name: 'an input that the schema rejects',
    code: work,
    journal: [],
    options: { input: z.string() },
    start: 'the recorded workflow input does not match the schema: ',
    kind: 'recorded value',
  },
  {
    name: 'a signal that the schema rejects',
    code: waitForSignal,
    journal: [WAIT, completed(0, { value: 1 })],
    options: { signals: { go: z.string() } },
    start: 'recorded signal "go" no longer matches its schema: ',
    kind: 'recorded value',
  },
  {
    name: 'a signal without a handler',
    code: waitForSignal,
    journal: [WAIT, createNoteEntry({ kind: 'signal', name: 'stop' }, 0)],
    start: 'recorded signal "stop" no longer matches the code: ',
    kind: 'recorded value',
  },
  {
    name: 'an update that the schema rejects',
    code: waitForSignal,
    journal: [WAIT, createNoteEntry({ kind: 'update', id: 'u', name: 'raise', value: 1 }, 0)],
    options: { updates: { raise: { input: z.string() } } },
    start: 'recorded update "raise" no longer matches its schema: ',
    kind: 'recorded value',
  },
  {
    name: 'a bug in the code',
    code: () => Promise.reject(new TypeError('no total')),
    journal: [],
    start: 'the workflow code threw TypeError: no total',
    kind: 'thrown',
  },
  {
    name: 'another step than the history has',
    code: work,
    journal: [issued(0, 'step', 'charge')],
    start: 'the history has ',
    kind: 'neither',
  },
])('the problem of a replay with $name is recognised as $kind', async ({ code, journal, options, start, kind }) => {
  const { problem } = await replayed(code, [REVALIDATING_FORMAT, ...journal], options);
  const message = problem?.message ?? '';

  expect(message.slice(0, start.length)).toBe(start);
  expect(subcodeOf(problem) === 'RECORDED_VALUE_MISMATCH').toBe(kind === 'recorded value');
  expect(subcodeOf(problem) === 'WORKFLOW_CODE_THREW').toBe(kind === 'thrown');
});

it('a signal after the end of its workflow is told from other rejected events', () => {
  const key = { name: 'order', id: 'a' };

  expect(subcodeOf(signalAfterEndError(key, 'use another id'))).toBe('SIGNAL_AFTER_END');
  expect(subcodeOf(workflowNotFoundError({ ...key, id: 'has ended' }))).toBeUndefined();
});
