// Decides when the signals in an inbox form a batch for `flow.collect`, and builds the entry of that batch.
//
// The signals stay in the inbox until one entry can record the whole batch.
import type { JournalEntry, ParsedValue, UnreadSignal } from '../../../core/formats/workflow-journal.js';
import { fromStoredValue, toStoredValue } from '../../define/plain-value.js';
import type { BatchSpec } from '../../execution/command-specs.js';
import { isCollect, type CollectCommand } from '../../execution/commands/collect.js';
import type { Execution } from '../../execution/execution.js';

/** A `flow.signal` call for the same name comes first, and a handler comes last. */
export function collectorOf(execution: Execution, name: string): CollectCommand | undefined {
  const waits = execution.open.filter(isCollect).filter((wait) => wait.name === name && wait.stopReason === undefined);
  if (waits.length === 0 || execution.resultsFromEarlierRun?.isActive === true) return undefined;
  if (execution.signalWait(name) !== undefined) return undefined;
  return waits.find(({ promise }) => !execution.promises.hasLostRace(promise));
}

/** Times count from the arrival of the signals, which may be long before the call. */
export function batchDueMs({ quietMs, maxWaitMs }: BatchSpec, arrivalsMs: readonly number[]): number | undefined {
  const dueMs = Math.min((arrivalsMs.at(-1) ?? Infinity) + quietMs, (arrivalsMs[0] ?? Infinity) + maxWaitMs);
  return dueMs === Infinity ? undefined : dueMs;
}

/** @param outputs what the schema made of each signal, unless that is the payload */
export function batchEntry(
  { at }: CollectCommand,
  signals: readonly UnreadSignal[],
  outputs: readonly (ParsedValue | undefined)[],
  atMs: number,
): JournalEntry {
  const payloads = signals.map(({ payload }) => payload);
  const eventIds = signals.map(({ eventId }) => eventId);
  const entry = { kind: 'completed', at, atMs, eventIds, value: toStoredArray(payloads) } as const;
  if (outputs.every((output) => output === undefined)) return entry;
  if (outputs.some((output) => output?.isUnrecorded)) return { ...entry, parsed: { isUnrecorded: true } };
  const constants = outputs.flatMap((output, i) => output?.constants?.map((path) => [String(i), ...path]) ?? []);
  const parsed: ParsedValue = {
    value: toStoredArray(outputs.map((output, i) => (output === undefined ? payloads[i] : output.value))),
    ...(outputs.some((output) => output?.hasInstances) && { hasInstances: true }),
    ...(constants.length > 0 && { constants }),
  };
  return { ...entry, parsed };
}

/** Inside an array, `undefined` has a stored form of its own. */
function toStoredArray(stored: readonly unknown[]): unknown {
  return toStoredValue(stored.map(fromStoredValue), 'a batch');
}
