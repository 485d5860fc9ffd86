// An answer counts from its arrival in the store or the broker, however much later a worker reads it.
import type { CallbackCommand } from '../../replay/commands/waits.js';
import type { Execution } from '../../replay/execution.js';

/** Whether the callback or one of its scopes had timed out by then, although no worker has recorded that yet. */
export function isLateAnswer(wait: CallbackCommand, { open }: Execution, arrivedMs: number): boolean {
  const deadlines = wait.isCleanup
    ? []
    : open.filter(({ isDeadline, scope }) => isDeadline && scope?.contains(wait.scope));
  return [wait, ...deadlines].some(({ dueMs = Infinity }) => dueMs < arrivedMs);
}
