// Answers a query by replaying the workflow's journal and then its pending events. No commands are performed.
import { toError } from '../core/base/errors.js';
import { hasEnded } from '../core/records/workflow-journal.js';
import type { WorkflowKey } from '../ports/workflow-store.js';
import { Execution, type ExecutionHost } from './replay/execution.js';
import { plainValue } from './define/plain-value.js';
import { checkedStored } from './define/planned-workflow.js';
import { WorkflowError, describeKey } from './define/workflow-errors.js';
import { Inbox } from './worker/inbox.js';
import { readyEntry } from './worker/new-commands.js';
import type { WorkflowMachine } from './workflow-machine.js';

const MAX_ASSUMED_RESULTS = 1_000;

export type QueryHost = ExecutionHost & Pick<WorkflowMachine, 'storeOnce' | 'workflowFor' | 'clock' | 'random'>;

export async function runQuery(machine: QueryHost, key: WorkflowKey, name: string): Promise<unknown> {
  const snapshot = await machine.storeOnce('reading a workflow', (store) => store.read(key));
  const about = { workflow: key };
  if (snapshot === undefined)
    throw new WorkflowError('WORKFLOW_NOT_FOUND', `workflow ${describeKey(key)} was not found`, about);
  const workflow = machine.workflowFor(snapshot.record);
  if (workflow === undefined) {
    const message = `no definition of workflow ${JSON.stringify(key.name)} version ${snapshot.record.version} is registered on this worker`;
    throw new WorkflowError('WORKFLOW_NOT_FOUND', message, about);
  }
  const execution = new Execution(workflow, snapshot.record, machine);
  await execution.replay(snapshot.journal);
  if (execution.problem !== undefined) throw execution.problem;
  await applyPendingEvents(execution, new Inbox(hasEnded(snapshot.record.status) ? [] : snapshot.inbox), machine);
  const answer = execution.queries.get(name);
  if (answer === undefined) {
    const known = [...execution.queries.keys()].join(', ') || 'none';
    const message = `workflow ${describeKey(key)} has no query ${JSON.stringify(name)}; registered queries: ${known}`;
    throw new WorkflowError('WORKFLOW_NOT_FOUND', message, about);
  }
  let value: unknown;
  try {
    value = plainValue(await answer(), 'it');
  } catch (error) {
    const message = `query ${JSON.stringify(name)} of workflow ${describeKey(key)} cannot be answered: ${toError(error).message}`;
    throw new WorkflowError('WORKFLOW_VALUE_INVALID', message, { ...about, cause: error });
  }
  const checked = await checkedStored(workflow.options.queries?.[name], value);
  if ('value' in checked) return checked.value;
  const message = `query ${JSON.stringify(name)} of workflow ${describeKey(key)} does not match its schema: ${checked.problem}`;
  throw new WorkflowError('WORKFLOW_VALUE_INVALID', message, about);
}

/** Makes a signal visible to its sender before a worker has recorded it. */
async function applyPendingEvents(execution: Execution, inbox: Inbox, { clock, random }: QueryHost): Promise<void> {
  if (inbox.has('terminate')) return;
  // The limit stops a workflow that publishes in an endless loop.
  for (let assumed = 0; !execution.isOver && assumed < MAX_ASSUMED_RESULTS;) {
    const nowMs = clock.now();
    // A worker completes a publish without waiting, before it takes the next event.
    const publish = execution.open.find(({ kind }) => kind === 'publish');
    if (publish !== undefined) {
      assumed += 1;
      await execution.apply({ kind: 'completed', at: publish.at, atMs: nowMs });
      continue;
    }
    const ready = readyEntry(execution, nowMs);
    if (ready !== undefined) {
      assumed += 1;
      await execution.apply(ready);
      continue;
    }
    const taken = await inbox.next(execution, { nowMs, random });
    if (taken === undefined) return;
    if (taken.entry !== undefined) await execution.apply(taken.entry);
  }
}
