// Chooses what a workflow's code receives next. Queries use the same order as activations, so that a query shows only
// states that the workflow will reach.
import type { JournalEntry } from '../../../core/records/workflow-journal.js';
import type { Execution } from '../../replay/execution.js';
import { annotate } from '../../replay/new-entries.js';
import type { TimeAndRandom } from '../../replay/step-end.js';
import { immediateResultEntry } from '../commands/command-results.js';
import { deadlineEntry, nextDeadlineMs, timeoutEntry } from '../commands/workflow-timeout.js';
import type { AppliedItem, Inbox } from './inbox.js';

export type NextInput =
  /** A `result` needs no event or timer: it is kept from an earlier run, or ends a `flow.condition`. */
  | { readonly kind: 'deadline' | 'result'; readonly entry: JournalEntry | undefined }
  | ({ readonly kind: 'event' } & AppliedItem);

/** Returns the cancellation or timeout that a run must receive before its code does anything, if there is one. */
export function inputBeforeStart(execution: Execution, inbox: Inbox, atMs: number): JournalEntry | undefined {
  // The signals that an earlier run left unread do not delay its cancellation.
  const seq = inbox.firstCancelSeq({ overtakesMessages: execution.record.run > 1 });
  const entry = seq === undefined ? timeoutEntry(execution, atMs) : ({ kind: 'cancelled', atMs, seq } as const);
  return entry && annotate(execution, entry);
}

/**
 * The order is: kept results, deadlines, met conditions, and events in the order of their arrival.
 * @param wanted `stop` accepts only a deadline or a cancellation
 */
export async function takeNextInput(
  execution: Execution,
  inbox: Inbox,
  environment: TimeAndRandom,
  wanted: 'any' | 'stop' = 'any',
): Promise<NextInput | undefined> {
  const { nowMs } = environment;
  const deadline = nextDeadlineMs(execution) < Infinity ? deadlineEntry(execution, nowMs) : undefined;
  // A retry first receives its kept results, or a cancellation would not compensate their steps.
  const hasKeptResults = execution.resultsFromEarlierRun?.isActive === true;
  const takesResult = hasKeptResults || (deadline === undefined && wanted === 'any');
  const result = takesResult ? immediateResultEntry(execution, nowMs) : undefined;
  if (result !== undefined) return { kind: 'result', entry: await execution.values.parseKeptEntry(result) };
  if (execution.isOver) return undefined;
  if (deadline !== undefined) return { kind: 'deadline', entry: deadline };
  if (inbox.isEmpty) return undefined;
  const event = await inbox.takeNextApplicable(execution, environment, wanted === 'stop' ? 'cancel' : undefined);
  return event && { kind: 'event', ...event };
}
