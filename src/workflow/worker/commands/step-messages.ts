// Decides when the messages that a step has returned go to the outbox. They do so in the write that records the result.
//
// A result that arrives after its timeout may still be replaced by that of a later attempt. The journal holds its
// messages until the step fails or is compensated, so that a refund is never announced without its charge.
import { createMarker, type CommandEntry, type JournalEntry } from '../../../core/formats/workflow-journal.js';
import type { OutgoingRow } from '../../../ports/workflow/workflow-store.js';
import type { Command } from '../../execution/command.js';
import { isStep, type StepCommand } from '../../execution/commands/step.js';
import type { AttemptEnd } from '../../execution/step-end.js';

/** Both belong in one write. */
export interface StepMessages {
  readonly marker: CommandEntry;
  readonly outboxRows: readonly OutgoingRow[];
}

export interface FinishedAttempt {
  readonly command: StepCommand;
  readonly end: AttemptEnd;
  /** The messages of a compensation that an earlier run has committed, but not recorded. */
  readonly earlierMessages: readonly OutgoingRow[];
}

/** @param entry the attempt's entry before `annotate`, which adds the late results of earlier attempts */
export function messagesAfterAttempt(
  { command, end, earlierMessages }: FinishedAttempt,
  entry: JournalEntry,
): StepMessages | undefined {
  const hasLateResult = 'late' in entry || 'doubtful' in entry;
  const own = hasLateResult || entry.kind === 'completed' ? returnedMessagesOf(end) : undefined;
  if (entry.kind === 'completed' || entry.kind === 'failed') {
    const messages = own ?? ((command.late ?? command.doubtful) === undefined ? [] : command.heldMessages);
    return publishedMessages(command, [...earlierMessages, ...messages], entry.atMs);
  }
  if (own === undefined || own.length + command.heldMessages.length === 0) {
    return publishedMessages(command, earlierMessages, entry.atMs);
  }
  const fields = { returnedMessages: { at: command.at, published: [] }, heldMessages: own };
  return { marker: createMarker('returnedMessages', entry.atMs, fields), outboxRows: [] };
}

/** A stop or an operator can end a step between its attempts, and its late result is then compensated. */
export function messagesBeforeCompensation(
  compensation: Command,
  commands: readonly Command[],
  atMs: number,
): StepMessages | undefined {
  const step = isStep(compensation) ? commands[compensation.undoes ?? -1] : undefined;
  return isStep(step) ? publishedMessages(step, step.heldMessages, atMs) : undefined;
}

function returnedMessagesOf(end: AttemptEnd): readonly OutgoingRow[] {
  if (end.kind === 'returned') return end.messages ?? [];
  return end.kind === 'timed-out' ? (end.late?.messages ?? []) : [];
}

function publishedMessages(
  { at, publishedMessageIds }: StepCommand,
  messages: readonly OutgoingRow[],
  atMs: number,
): StepMessages | undefined {
  const outboxRows = messages.filter(({ messageId }) => publishedMessageIds?.has(messageId) !== true);
  if (outboxRows.length === 0) return undefined;
  const published = outboxRows.map(({ messageId, message }) => ({ topic: message.topic, messageId }));
  return { marker: createMarker('returnedMessages', atMs, { returnedMessages: { at, published } }), outboxRows };
}
