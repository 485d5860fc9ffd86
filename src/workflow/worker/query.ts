// Answers a query by replaying the workflow's journal and then its pending events. No commands are performed.
//
// Neither the replay nor the answer can be cached. A handler may change the state or read an outside value unnoticed.
import { PulseworkError, toError } from '../../core/base/errors.js';
import { endsWithin } from '../../core/base/async/waits.js';
import type { WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import { parseQueryResult, queryError, type QueryCall } from '../client/query-call.js';
import { normalizeQuerySchemas } from '../define/decorated-methods.js';
import { toStoredValue } from '../define/plain-value.js';
import { validateStoredValue, type DeclaredWorkflow, type RunnableWorkflow } from '../define/runnable-workflow.js';
import { WorkflowError, describeKey, replayDivergedError, workflowNotFoundError } from '../define/workflow-errors.js';
import { isBlockedForCrashes } from '../storage/runs/crash-counts.js';
import { retryHoldOf } from '../storage/runs/held-retries.js';
import type { QueryRequest } from '../storage/internal/queries.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';
import { findMissingUpdate } from '../rollouts/added-updates.js';
import { findMissingForReplay, type HandoverDependencies } from '../rollouts/handover.js';
import type { Execution } from '../execution/execution.js';
import { applyEventsToNextRun, applyPendingEvents, replaySnapshot, type DryRunDependencies } from './dry-replay.js';

export type QueryDependencies = HandoverDependencies & DryRunDependencies & { readonly records: WorkflowRecords };

/** Only a worker of another release can answer. */
export class MissingReleaseError extends WorkflowError {}

export async function runQuery(machine: QueryDependencies, call: QueryCall): Promise<unknown> {
  const { workflow, value } = await computeStoredQueryAnswer(machine, call);
  return parseQueryResult(workflow, call, value);
}

/** Returns the answer in its stored form, and the definition that gave it. */
export async function computeStoredQueryAnswer(
  machine: QueryDependencies,
  call: QueryCall & Pick<QueryRequest, 'isDeclared'>,
  records: WorkflowRecords = machine.records.quiet,
): Promise<{ readonly workflow: DeclaredWorkflow; readonly value: unknown }> {
  const { key, name, timeoutMs = Infinity } = call;
  const snapshot = await records.runs.read(key);
  const about = { workflow: key };
  if (snapshot === undefined) throw workflowNotFoundError(key);
  const workflow = machine.workflowFor(snapshot.record);
  if (workflow === undefined) {
    const message = `no definition of workflow ${JSON.stringify(key.name)} version ${snapshot.record.version} is registered on this worker`;
    throw new WorkflowError('WORKFLOW_NOT_FOUND', message, about);
  }
  await requireRelease(workflow, snapshot, machine);
  const storedRunInput = await parseQueryInput(workflow, call);
  const execution = await replayForQuery(workflow, snapshot, name, machine);
  const input = execution.workflow === workflow ? storedRunInput : await parseQueryInput(execution.workflow, call);
  const answer: ((input: unknown) => unknown) | undefined = execution.queryHandlers.get(name);
  if (answer === undefined) {
    const known = [...execution.queryHandlers.keys()].join(', ') || 'none';
    const message = `workflow ${describeKey(key)} has no query ${JSON.stringify(name)}; registered queries: ${known}`;
    const isOfNewerRelease = call.isDeclared === true && !Object.hasOwn(workflow.options.queries ?? {}, name);
    throw new (isOfNewerRelease ? MissingReleaseError : WorkflowError)('WORKFLOW_NOT_FOUND', message, about);
  }
  const answering = (async () => toStoredValue(await answer(input), 'it'))();
  // The replay goes no further, so a handler that awaits an open operation of the workflow never returns.
  if (!(await endsWithin(machine.clock, Promise.allSettled([answering]), timeoutMs))) {
    const message = `query ${JSON.stringify(name)} of workflow ${describeKey(key)} had no answer within ${timeoutMs} ms; its handler must not wait for the workflow's operations`;
    throw new PulseworkError('CALL_TIMED_OUT', message);
  }
  try {
    return { workflow: execution.workflow, value: await answering };
  } catch (error) {
    throw queryError(call, `cannot be answered: ${toError(error).message}`, { cause: error });
  }
}

async function parseQueryInput({ options }: DeclaredWorkflow, call: QueryCall): Promise<unknown> {
  const input = await validateStoredValue(normalizeQuerySchemas(options.queries?.[call.name]).input, call.input);
  if ('problem' in input) throw queryError(call, `was rejected: ${input.problem}`);
  return input.value;
}

/** A signal must be visible to its sender before a worker has recorded it, even if a later run will receive it. */
async function replayForQuery(
  workflow: RunnableWorkflow,
  snapshot: WorkflowSnapshot,
  name: string,
  deps: DryRunDependencies,
): Promise<Execution> {
  const { record } = snapshot;
  // The replay would repeat the call outside a step, only to fail with the same error, or could crash this worker too.
  if (retryHoldOf(record) !== undefined || isBlockedForCrashes(record)) {
    throw replayDivergedError(record.error?.message ?? '');
  }
  const { execution, inbox } = await replaySnapshot(workflow, snapshot, deps, deps.clock.now());
  if (execution.problem !== undefined) throw execution.problem;
  await applyPendingEvents(execution, inbox, deps);
  let answering = execution;
  let run = await applyEventsToNextRun(execution, inbox, deps);
  while (run !== undefined) {
    if (run.queryHandlers.has(name)) answering = run;
    run = await applyEventsToNextRun(run, inbox, deps);
  }
  return answering;
}

async function requireRelease(
  workflow: RunnableWorkflow,
  snapshot: WorkflowSnapshot,
  deps: QueryDependencies,
): Promise<void> {
  const missing =
    (await findMissingForReplay(workflow, snapshot, deps)) ?? findMissingUpdate(workflow, snapshot, deps.clock.now());
  if (missing === undefined) return;
  const { name, id } = snapshot.record;
  const message = `only a worker that knows ${missing} can query workflow ${describeKey({ name, id })}`;
  throw new MissingReleaseError('WORKFLOW_DIVERGED', message, { workflow: { name, id } });
}
