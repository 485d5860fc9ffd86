// Finds the running workflows whose step keeps failing. Only the journal has the error of a step that is still retried.
import { ignoreOutOfReach } from '../../core/records/damaged-data.js';
import type { WorkflowRecord } from '../../ports/workflow-store.js';
import type { WorkflowClient } from '../../workflow/client/workflow-client.js';
import { buildWorkflowSpans } from './spans.js';

/** Describes the first unfinished step whose latest attempt to end has failed. A deferral is not a failure. */
export async function describeFailingStep(
  client: WorkflowClient,
  { name, id, status, waits }: WorkflowRecord,
): Promise<string | undefined> {
  if (status !== 'running' || !waits.some(({ command }) => command === 'step' || command === 'compensate')) {
    return undefined;
  }
  const history = await client.history(name, id).catch(ignoreOutOfReach);
  const span =
    history && buildWorkflowSpans(history).find(({ endMs, error }) => endMs === undefined && error !== undefined);
  if (span?.error === undefined) return undefined;
  const failures = span.attempts.filter(({ state }) => state === 'failed').length;
  const subject = `${span.kind === 'compensate' ? 'compensation' : 'step'} ${JSON.stringify(span.name)}`;
  return `${subject} failed ${failures > 1 ? `${failures} times` : 'once'}: ${span.error.message}`;
}
