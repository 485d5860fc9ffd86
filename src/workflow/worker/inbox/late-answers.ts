// An answer counts from its arrival in the store or the broker, however much later a worker reads it.
import type { CallbackCommand } from '../../execution/commands/waits.js';
import type { Execution } from '../../execution/execution.js';
import { workflowDeadlineMs } from '../commands/workflow-timeout.js';

/** Whether the callback, one of its scopes or its workflow had timed out by then, although no worker has recorded that yet. */
export function isLateAnswer(wait: CallbackCommand, execution: Execution, arrivedMs: number): boolean {
  if (wait.isCleanup) return (wait.dueMs ?? Infinity) < arrivedMs;
  if (execution.acceptsTimeout && (workflowDeadlineMs(execution) ?? Infinity) < arrivedMs) return true;
  const deadlines = execution.open.filter(({ isDeadline, scope }) => isDeadline && scope?.contains(wait.scope));
  return [wait, ...deadlines].some(({ dueMs = Infinity }) => dueMs < arrivedMs);
}
