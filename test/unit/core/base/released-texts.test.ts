// Pins the texts that released workers and tools match. Each pattern is the one in the released code, so never edit a
// text or a pattern here to make a test pass.
import { describe, expect, it } from 'vitest';
import * as texts from '../../../../src/core/base/released-texts.js';
import { truncateToBytes } from '../../../../src/core/base/text.js';
import type { ReceivedMessage } from '../../../../src/core/message/message.js';
import { buildDeadLetterMessage } from '../../../../src/core/outcome/dead-letter.js';
import { REASON_PROPERTY } from '../../../../src/core/outcome/failure-properties.js';
import { failureFingerprint } from '../../../../src/core/outcome/failure-report.js';
import { redactText } from '../../../../src/core/outcome/redaction.js';
import {
  JOURNAL_FORMAT_VERSION,
  createFormatVersionEntry,
  createNoteEntry,
  type JournalEntry,
} from '../../../../src/core/formats/workflow-journal.js';
import { embedded } from '../../../../src/embedded.js';
import { defineHandler, idempotent, memoryIdempotencyStore, success } from '../../../../src/index.js';
import type { DeadLetterQueue } from '../../../../src/tools/operations/dead-letters/queues.js';
import { StoredLetter } from '../../../../src/tools/operations/dead-letters/stored-letter.js';
import { planStart } from '../../../../src/handlers/plan/start-checks.js';
import { idempotencyScopeOf } from '../../../../src/handlers/status/handler-identity.js';
import { describeTakenChildId, stepFailedError } from '../../../../src/workflow/define/recorded-error.js';
import { crashBlockError } from '../../../../src/workflow/storage/runs/crash-counts.js';
import { historyTooLargeError } from '../../../../src/workflow/storage/runs/history-limits.js';
import { findListChange } from '../../../../src/workflow/execution/flow/map-items.js';
import { UNFINISHED_UPDATE_ERROR } from '../../../../src/workflow/execution/flow/updates.js';
import { builtStep } from '../../../support/workflow/built-commands.js';
import { DECLINED, builtRun, completed, issued, marker } from '../../../support/workflow/built-runs.js';
import { replayed, stateOf, work, type Code } from '../../../support/workflow/replayed-code.js';
import { errorWithFrames } from '../hostile-errors.js';

interface PinnedText {
  readonly name: string;
  /** Calls the product code that writes the text. */
  readonly write: () => string | undefined | Promise<string>;
  readonly text: string;
  readonly releasedPattern: RegExp;
  readonly recognise: (text: string) => boolean;
}

const NEXT_FORMAT = JOURNAL_FORMAT_VERSION + 1;
const RELEASED_NEWER_JOURNAL_PATTERN =
  /which older Pulsework workers cannot run|a newer version of Pulsework wrote this history; upgrade this worker(?:, which reads format (\d+))?$/;
const HISTORY_MISMATCH = { releasedPattern: /^the history has /, recognise: texts.isHistoryMismatchText };
const NEWER_JOURNAL = {
  releasedPattern: RELEASED_NEWER_JOURNAL_PATTERN,
  recognise: (text: string) => texts.isNewerJournalText(text, NEXT_FORMAT),
};
const MAP_REMEDY = 'restore the list, and make the change inside a step or behind flow.patched()';
const MESSAGE: ReceivedMessage = {
  id: { ledgerId: 7, entryId: 3, partition: -1, batchIndex: -1, batchSize: 0, topic: 'persistent://a/b/orders' },
  payload: new Uint8Array(),
  publishTimeMs: 0,
  redeliveryCount: 0,
  properties: {},
  connection: 1,
};

const waitForSignal: Code = (flow) => flow.signal('go');

async function replayProblem(code: Code, journal: readonly JournalEntry[], options?: object): Promise<string> {
  return stateOf(await replayed(code, [marker(), ...journal], options));
}

function mapProblem(recorded: { readonly itemCount?: number; readonly inputHash?: string }): string | undefined {
  const map = { name: 'charge', ordinal: 0, concurrency: 1, mayFreeSlot: () => false };
  const mapRole = {
    kind: 'item',
    name: 'charge',
    itemCount: 2,
    index: 0,
    item: 'a',
    items: ['a', 'b'],
    objectHash: undefined,
    map,
  } as const;
  return findListChange(builtStep({ mapRole }), completed(0, recorded));
}

function reasonOfEncryptedLetter(): string | undefined {
  const letter = buildDeadLetterMessage(
    { ...MESSAGE, producer: { encryptWith: ['key'] } },
    {
      originId: '7:3:-1',
      originTopic: 'persistent://a/b/orders',
      cause: 'poison',
      failure: { reason: 'card 4111 declined', error: undefined },
      handler: 'billing',
      subscription: 'billing',
      attempt: 1,
      firstFailureMs: 0,
      lastFailureMs: 0,
      host: 'worker',
      processId: 1,
      redact: undefined,
      maxMessageBytes: 1_000_000,
    },
  );
  return letter.properties[REASON_PROPERTY];
}

function reasonOfUnreadableLetter(): string | undefined {
  const queue: Pick<DeadLetterQueue, 'plans'> = { plans: [] };
  return new StoredLetter({ ...MESSAGE, unreadable: 'no key' }, queue as DeadLetterQueue).unreadableReason;
}

function scopeOfRoutedHandler(): string | undefined {
  const handler = defineHandler({
    name: 'charge',
    source: 'orders',
    subscription: 'billing',
    idempotent: idempotent({
      store: memoryIdempotencyStore(),
      key: () => 'order',
      scope: { perEventType: 'billing/charge' },
      ttlMs: 1_000,
    }),
    handle: () => success(),
  });
  const route = { ...handler, whenProperty: { type: 'paid' } };
  const { plans } = planStart({ transport: embedded(), handlers: [route] });
  return plans.map(idempotencyScopeOf)[0];
}

function fingerprintOf(error: Error): string {
  return failureFingerprint({ reason: error.message, error });
}

const PINNED_TEXTS: readonly PinnedText[] = [
  {
    name: 'a command that differs from the history',
    write: () => replayProblem(work, [issued(0, 'step', 'charge')]),
    text: 'the history has step "charge", but the code requested step "work" (command 0)',
    ...HISTORY_MISMATCH,
  },
  {
    name: 'a command that the code lacks',
    write: () => replayProblem(waitForSignal, [issued(0, 'signal', 'go'), completed(0), issued(1, 'step', 'charge')]),
    text: 'the history has step "charge", but the workflow code has ended (command 1)',
    ...HISTORY_MISMATCH,
  },
  {
    name: 'an update without a handler',
    write: () =>
      replayProblem(waitForSignal, [
        issued(0, 'signal', 'go'),
        createNoteEntry({ kind: 'update', id: 'u', name: 'raise' }, 0),
      ]),
    text: 'the history has update "raise", but the code registered no handler for it',
    ...HISTORY_MISMATCH,
  },
  {
    name: 'a map with a shorter list',
    write: () => mapProblem({ itemCount: 3 }),
    text: `the history has 3 items for map "charge", but the code has 2; ${MAP_REMEDY}`,
    ...HISTORY_MISMATCH,
  },
  {
    name: 'a map with another item',
    write: () => mapProblem({ inputHash: 'other' }),
    text: `the history has a result for another item at index 0 of map "charge"; ${MAP_REMEDY}`,
    ...HISTORY_MISMATCH,
  },
  {
    name: 'a format marker',
    write: () => createFormatVersionEntry(2, 0).name,
    text: 'journal format 2, which older Pulsework workers cannot run',
    ...NEWER_JOURNAL,
  },
  {
    name: 'a journal of a newer format',
    write: () => replayProblem(work, [createFormatVersionEntry(NEXT_FORMAT, 0)]),
    text: `a newer version of Pulsework wrote this history; upgrade this worker, which reads format ${JOURNAL_FORMAT_VERSION}`,
    ...NEWER_JOURNAL,
  },
  {
    name: 'a child id that is taken',
    write: () => describeTakenChildId({ name: 'part', id: 'p' }),
    text: 'workflow "part" "p" already exists and was not started by this parent; use a different child id',
    releasedPattern: /^workflow .* already exists/,
    recognise: texts.isTakenChildIdText,
  },
  {
    name: 'a failed step',
    write: () => stepFailedError('charge', DECLINED).message,
    text: 'step "charge" failed permanently: declined',
    releasedPattern: /step "charge" failed permanently: declined/,
    recognise: (text) => text.includes(texts.stepFailureText('charge', 'declined')),
  },
  {
    name: 'a run that crashes its workers',
    write: () => crashBlockError(builtRun('running').record, { workerDeaths: 3, lastTryMs: 0, lastTrySeq: 0 }).message,
    text: "3 workers in a row crashed or froze while they ran the workflow's code; look for an endless loop outside its steps, deploy corrected code, and resume the workflow",
    releasedPattern: /workers in a row crashed or froze while they ran the workflow's code/,
    recognise: texts.isCrashBlockText,
  },
  {
    name: 'a history that is too large',
    write: () => historyTooLargeError(5 * 2 ** 20).message,
    text: "the workflow's history of 5 MiB is too large for the memory of this process; raise --max-old-space-size, or terminate the workflow",
    releasedPattern: /is too large for the memory of this process/,
    recognise: texts.isHistoryTooLargeText,
  },
  {
    name: 'an unfinished update',
    write: () => UNFINISHED_UPDATE_ERROR.message,
    text: 'the run ended before the update handler finished',
    releasedPattern: /^the run ended before the update handler finished$/,
    recognise: texts.isUnfinishedUpdateText,
  },
  {
    name: 'an encrypted dead letter',
    write: reasonOfEncryptedLetter,
    text: 'withheld because the message is encrypted; see the worker log',
    releasedPattern: /^withheld because the message is encrypted; see the worker log$/,
    recognise: texts.isEncryptedReasonPlaceholder,
  },
  {
    name: 'an unreadable dead letter',
    write: reasonOfUnreadableLetter,
    text: 'the letter cannot be read: no key',
    releasedPattern: /^the letter cannot be read/,
    recognise: texts.isUnreadableLetterText,
  },
  {
    name: 'the fingerprint of an error without a frame',
    write: () => fingerprintOf(errorWithFrames('CardDeclined', 'no funds')),
    text: 'CardDeclined: no funds',
    releasedPattern: /^CardDeclined: /,
    recognise: (text) => texts.isMessageFingerprint(text, 'CardDeclined'),
  },
  {
    name: 'the fingerprint of an error with a frame',
    write: () => fingerprintOf(errorWithFrames('CardDeclined', 'no funds', 'charge (/srv/billing.ts:10:5)')),
    text: 'CardDeclined at charge (billing.ts)',
    releasedPattern: /^\S+ at \S/,
    recognise: texts.isFrameFingerprint,
  },
  {
    name: 'a redacted reason',
    write: () => redactText('card 4111 declined', [/\d+/]),
    text: 'card [redacted] declined',
    releasedPattern: /\[redacted\]/,
    recognise: texts.hasRedactedText,
  },
  {
    name: 'a truncated stack',
    write: () => truncateToBytes('abcdefghijkl', 10),
    text: 'abcd [cut]',
    releasedPattern: / \[cut\]$/,
    recognise: texts.hasCutMark,
  },
  {
    name: 'an idempotency scope per event type',
    write: scopeOfRoutedHandler,
    text: 'billing/charge, per event type',
    releasedPattern: /, per event type$/,
    recognise: texts.isPerTypeScopeText,
  },
];

describe.each(PINNED_TEXTS)('the text for $name', ({ write, text, releasedPattern, recognise }) => {
  it('has not changed', async () => {
    expect(await write()).toBe(text);
  });

  it('is recognised by the released code and by this one', async () => {
    const written = (await write()) ?? '';

    expect(written).toMatch(releasedPattern);
    expect(recognise(written)).toBe(true);
  });

  it('is not mistaken for any text of another kind', () => {
    const others = PINNED_TEXTS.filter((other) => other.releasedPattern !== releasedPattern);

    expect(others.map((other) => other.text).filter(recognise)).toEqual([]);
  });
});

it.each([
  { release: '0.0.0', text: 'the history has patch "journal format 2, which older Pulsework workers cannot run"' },
  { release: '1.0.0', text: 'a newer version of Pulsework wrote this history; upgrade this worker' },
  {
    release: '1.1.0',
    text: 'a newer version of Pulsework wrote this history; upgrade this worker, which reads format 4',
  },
])('a worker knows that it reads more formats than a $release worker that has blocked a run', ({ text }) => {
  expect(texts.isNewerJournalText(text, JOURNAL_FORMAT_VERSION)).toBe(true);
});

it('a worker does not take its own block for that of an older release', () => {
  expect(texts.isNewerJournalText(texts.newerJournalText(JOURNAL_FORMAT_VERSION), JOURNAL_FORMAT_VERSION)).toBe(false);
});

it('the scope of a handler without routes is the scope per event type without its suffix', () => {
  expect(texts.withoutPerTypeSuffix(texts.perTypeScopeText('billing/charge'))).toBe('billing/charge');
});
