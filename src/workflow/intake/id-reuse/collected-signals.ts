// What becomes of the unread signals of `flow.collect` when a workflow with `idReuse` has ended.
import type { UnreadSignal } from '../../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';

/**
 * Gives each unread signal that a completed run would have collected a start, so that it can begin the next run.
 * They begin that run only if `mayCollectAgain` allowed it, because nobody has asked for other work to repeat.
 */
export function withStartsForCollected(
  signals: readonly UnreadSignal[],
  { record: { status, startId, version, input, declaredFields, attributes, timeoutMs }, journal }: WorkflowSnapshot,
): readonly UnreadSignal[] {
  if (status !== 'completed' || journal.some(({ kind }) => kind === 'cancelled')) return signals;
  const isRequested = signals.some(({ start, eventId }) => start !== undefined && eventId !== startId);
  if (!isRequested && !journal.some((entry) => entry.kind === 'ended' && entry.collectsAgain === true)) return signals;
  const names = collectedNames(journal);
  const nextStart = {
    version,
    input,
    attributes,
    ...(declaredFields && { declaredFields }),
    ...(timeoutMs !== undefined && { timeoutMs }),
  };
  let seq = 0;
  return signals.map((signal) => {
    // Only a signal with a start has a position. The others follow their predecessor.
    seq = signal.seq ?? seq;
    return signal.start === undefined && names.has(signal.name) ? { ...signal, seq, start: nextStart } : signal;
  });
}

/** Selects the unread signals that the next run receives, in order: those that can begin it, and the collected ones. */
export function signalsToPassOn(
  signals: readonly UnreadSignal[],
  { journal }: WorkflowSnapshot,
  startsRun: (signal: UnreadSignal) => boolean,
): readonly UnreadSignal[] {
  const names = collectedNames(journal);
  let seq = 0;
  return signals.flatMap((signal) => {
    seq = signal.seq ?? seq;
    if (startsRun(signal)) return signal;
    const { start: _start, ...plain } = signal;
    return names.has(signal.name) ? { ...plain, seq } : [];
  });
}

function collectedNames(journal: WorkflowSnapshot['journal']): ReadonlySet<string> {
  return new Set(journal.flatMap((entry) => ('awaits' in entry && entry.awaits === 'batch' ? entry.name : [])));
}
