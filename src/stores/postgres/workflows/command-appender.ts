// Appends the commands for one schedule or limiter in call order. Each append locks the record until its commit, so
// the commands that arrive meanwhile share the next statement.
import type { WorkflowEvent, WorkflowKey, WorkflowStore } from '../../../ports/workflow/workflow-store.js';
import { serializeWorkflowKey } from './workflow-rows.js';

const MAX_COMMANDS_PER_STATEMENT = 500;

type Answer = Awaited<ReturnType<WorkflowStore['append']>>;

export interface QueuedCommand {
  readonly event: WorkflowEvent;
  readonly times: Parameters<WorkflowStore['append']>[2];
  readonly resolve: (answer: Answer) => void;
  readonly reject: (error: unknown) => void;
}

/** @param appendAll returns the indexes of the new commands, or undefined if each command must be appended alone */
export function createCommandAppender(
  appendOne: WorkflowStore['append'],
  appendAll: (key: WorkflowKey, commands: readonly QueuedCommand[]) => Promise<ReadonlySet<number> | undefined>,
): WorkflowStore['append'] {
  const queues = new Map<string, QueuedCommand[]>();
  const drain = async (key: WorkflowKey, queue: QueuedCommand[]): Promise<void> => {
    queues.set(serializeWorkflowKey(key), queue);
    while (queue.length > 0) {
      const group = queue.splice(0, MAX_COMMANDS_PER_STATEMENT);
      try {
        const added = group.length > 1 ? await appendAll(key, group) : undefined;
        for (const [index, { event, times, resolve }] of group.entries()) {
          if (added === undefined) resolve(await appendOne(key, event, times));
          else resolve(added.has(index) ? 'added' : 'known');
        }
      } catch (error) {
        // Later commands must not overtake the failed ones.
        for (const { reject } of [...group, ...queue.splice(0)]) reject(error);
      }
    }
    queues.delete(serializeWorkflowKey(key));
  };
  return (key, event, times) =>
    new Promise((resolve, reject) => {
      const command = { event, times, resolve, reject };
      const queue = queues.get(serializeWorkflowKey(key));
      if (queue === undefined) void drain(key, [command]);
      else queue.push(command);
    });
}
