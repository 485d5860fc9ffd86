// Finds the running workflows whose step keeps failing. Only the journal has the error of a step that is still retried.
import { ignoreOutOfReach } from '../../../core/formats/damaged-data.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import type { WorkflowClient } from '../../../workflow/client/workflow-client.js';
import { mapInGroups, type WorkflowSizes } from '../../../workflow/client/bulk-groups.js';
import { buildWorkflowSpans } from './spans.js';

interface HistoryReader extends WorkflowSizes {
  clientFor(name: string): WorkflowClient;
}

/** Like `describeFailingStep`, for a page of workflows. The result has only those with a failing step. */
export async function describeFailingSteps(
  reader: HistoryReader,
  records: readonly WorkflowRecord[],
): Promise<ReadonlyMap<WorkflowRecord, string>> {
  const failures = new Map<WorkflowRecord, string>();
  const describe = async (record: WorkflowRecord) => ({
    record,
    failure: await describeFailingStep(reader.clientFor(record.name), record),
  });
  for await (const group of mapInGroups(reader, records.filter(waitsForStep), describe)) {
    for (const { record, failure } of group) if (failure !== undefined) failures.set(record, failure);
  }
  return failures;
}

/** Describes the first unfinished step whose latest attempt to end has failed. A deferral is not a failure. */
export async function describeFailingStep(client: WorkflowClient, record: WorkflowRecord): Promise<string | undefined> {
  if (!waitsForStep(record)) return undefined;
  const history = await client.history(record.name, record.id).catch(ignoreOutOfReach);
  const span =
    history && buildWorkflowSpans(history).find(({ endMs, error }) => endMs === undefined && error !== undefined);
  if (span?.error === undefined) return undefined;
  const failures = span.attempts.filter(({ state }) => state === 'failed').length;
  const subject = `${span.kind === 'compensate' ? 'compensation' : 'step'} ${JSON.stringify(span.name)}`;
  return `${subject} failed ${failures > 1 ? `${failures} times` : 'once'}: ${span.error.message}`;
}

function waitsForStep({ status, waits }: WorkflowRecord): boolean {
  return status === 'running' && waits.some(({ command }) => command === 'step' || command === 'compensate');
}
