// Finds out whether a stuck run can keep its order. Its history alone does not show a waiting parent or standing work.
import { PulseworkError } from '../../../core/base/errors.js';
import { ignoreOutOfReach } from '../../../core/formats/damaged-data.js';
import type { WorkflowClient } from '../../../workflow/client/workflow-client.js';
import type { WorkflowHistory } from '../../../workflow/client/workflow-handle.js';
import { stuckStepsOf, type StuckStep } from '../../../workflow/storage/runs/stuck-commands.js';
import type { RerunRequest } from '../../../workflow/rerun/rerun-request.js';
import { canGoForward } from '../../../workflow/rerun/stuck-retry.js';

type Checker = Pick<WorkflowClient, 'checkRerun'>;

/** Like `stuckStepsOf`, but `forwardRetry` is set only if a retry would be accepted, with or without `keepFinished`. */
export async function readStuckSteps(client: Checker, history: WorkflowHistory): Promise<readonly StuckStep[]> {
  const forwardRetry = canGoForward(history, true) ? await findAcceptedRetry(client, history) : undefined;
  return stuckStepsOf(history).map((step) => (step.forwardRetry === undefined ? step : { ...step, forwardRetry }));
}

async function findAcceptedRetry(client: Checker, history: WorkflowHistory): Promise<StuckStep['forwardRetry']> {
  // After a cancellation, a plain retry would only try the held steps again.
  const forces = canGoForward(history) ? [false, true] : [true];
  for (const force of forces) {
    for (const keepFinished of [false, true]) {
      if (await isAccepted(client, history, { kind: 'retry', force, keepFinished })) return force ? 'forced' : 'plain';
    }
  }
  return undefined;
}

async function isAccepted(client: Checker, { record }: WorkflowHistory, request: RerunRequest): Promise<boolean> {
  try {
    await client.checkRerun(record.name, record.id, request);
    return true;
  } catch (error) {
    const isRefusal = error instanceof PulseworkError && error.code === 'ILLEGAL_STATE';
    // A damaged relative must not hide the other answers.
    if (!isRefusal) ignoreOutOfReach(error);
    return false;
  }
}
