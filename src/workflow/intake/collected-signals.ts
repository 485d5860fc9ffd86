// What becomes of the unread signals of `flow.collect` when a workflow with `idReuse` has returned.
import { awaitsOf, type UnreadSignal } from '../../core/records/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow-store.js';

/**
 * Passes the unread signals that a completed run would have collected to the next run, as if each came with a start.
 * They begin that run only if `mayCollectAgain` allowed it, because nobody has asked for other work to repeat.
 */
export function withStartsForCollected(
  signals: readonly UnreadSignal[],
  { record: { status, startId, version, input, attributes, timeoutMs }, journal }: WorkflowSnapshot,
): readonly UnreadSignal[] {
  if (status !== 'completed' || journal.some(({ kind }) => kind === 'cancelled')) return signals;
  const isRequested = signals.some(({ start, eventId }) => start !== undefined && eventId !== startId);
  if (!isRequested && !journal.some((entry) => entry.kind === 'ended' && entry.collectsAgain === true)) return signals;
  const names = new Set(
    journal.flatMap((entry) => ('awaits' in entry && awaitsOf(entry) === 'batch' ? entry.name : [])),
  );
  let seq = 0;
  return signals.map((signal) => {
    // Only a signal with a start has a position. The others follow their predecessor.
    seq = signal.seq ?? seq;
    return signal.start === undefined && names.has(signal.name)
      ? { ...signal, seq, start: { version, input, attributes, ...(timeoutMs !== undefined && { timeoutMs }) } }
      : signal;
  });
}
