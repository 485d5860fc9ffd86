// Begins and ends the pauses of workflows and their types, and ends the backoff of steps.
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { workflowNotFoundError, wrongStateError } from '../../define/workflow-errors.js';
import { hasOpenPause } from '../../pauses/pauses.js';
import type { OperatorCommand } from '../../storage/events/inbox-item.js';
import type { ClientHost } from '../client-host.js';

/** @throws WorkflowError WORKFLOW_NOT_FOUND or ILLEGAL_STATE */
export async function sendOperatorCommand(host: ClientHost, key: WorkflowKey, command: OperatorCommand): Promise<void> {
  const record = await host.records.quiet.runs.get(key);
  if (record === undefined) throw workflowNotFoundError(key);
  if (hasEnded(record.status)) throw wrongStateError(key, 'has already ended');
  // A stored repeat would count as the end of the pause, and so extend the run's timeout.
  if (command === 'unpause' && !(await isPaused(host, key))) return;
  const answer = await host.records.quiet.inboxes.appendOperatorCommand(key, command, host.newSeed());
  if (answer === 'ended') throw wrongStateError(key, 'has already ended');
  host.dispatch(key, false);
}

async function isPaused(host: ClientHost, key: WorkflowKey): Promise<boolean> {
  return hasOpenPause(await host.records.quiet.inboxes.items(key));
}

/** If this is interrupted, the remaining workflows continue at their next periodic check. */
export async function resumeType(host: ClientHost, name: string): Promise<void> {
  const { typePauses, runs, inboxes } = host.records.quiet;
  await typePauses.remove(name);
  for (const status of ['running', 'stuck'] as const) {
    for await (const page of runs.pagesWithoutValues({ name, status }))
    // A parked workflow has an error, which may be encrypted.
    {
      for (const { id } of page.filter(({ error }) => error !== undefined)) {
        await inboxes.makeDue({ name, id }, host.newSeed());
      }
    }
  }
}
