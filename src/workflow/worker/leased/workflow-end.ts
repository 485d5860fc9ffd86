// Builds the write that ends a workflow or starts its next run.
import { toError } from '../../../core/base/errors.js';
import { minutes } from '../../../core/base/options.js';
import type { Redact } from '../../../core/outcome/redaction.js';
import { errorCodeOfEnd } from '../../../core/outcome/stop-reason.js';
import type { JournalEntry } from '../../../core/formats/workflow-journal.js';
import type { Clock } from '../../../ports/clock.js';
import type { OutgoingRow, WorkflowChange, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { findLostGetters } from '../../define/lost-getters.js';
import { toStoredValue } from '../../define/plain-value.js';
import { toJournalError } from '../../define/recorded-error.js';
import { validateStoredValue, validateValue, type RunnableWorkflow } from '../../define/runnable-workflow.js';
import { replayDivergedError, timedOutError } from '../../define/workflow-errors.js';
import { derivedSeed } from '../../events/workflow-ids.js';
import type { Execution } from '../../execution/execution.js';
import type { RunEnding } from '../../execution/run-state.js';
import { describeUndeliverableResult, type OutboxRowBuilder } from '../publish/outbox-row-builder.js';
import { findLeftWork } from './left-work.js';

export interface RunEndDependencies {
  readonly clock: Clock;
  readonly redact?: Redact | undefined;
  versions(name: string): readonly RunnableWorkflow[];
}

/** Retry delay for blocked workflows. Workers also retry them at startup; this covers overlapping deploys. */
export const BLOCKED_RETRY_MS: number = minutes(10);

export interface WorkflowEndWrite {
  readonly change: WorkflowChange;
  readonly entries: readonly JournalEntry[];
  readonly outgoing: readonly OutgoingRow[];
  /** Why the parent would receive a failure in place of the result. */
  readonly resultProblem?: string | undefined;
}

type EndWriteOrProblem = WorkflowEndWrite | { readonly problem: Error };

/** Ends a workflow without running its code. @param timeoutMs set if the workflow's timeout ends it */
export function buildEndWithoutRunningCode(
  status: 'terminated' | 'cancelled',
  record: WorkflowRecord,
  rows: OutboxRowBuilder,
  atMs: number,
  timeoutMs?: number,
): WorkflowEndWrite {
  const cause =
    timeoutMs === undefined
      ? { code: errorCodeOfEnd(status), message: `the workflow was ${status}` }
      : timedOutError('the workflow', timeoutMs);
  const error = { name: 'WorkflowError', code: cause.code, message: cause.message };
  const outgoing = rows.buildParentResultRows(record, { error });
  const wasBlocked = status === 'terminated' && record.status === 'blocked';
  const entry = { kind: 'ended', atMs, status, error, ...(wasBlocked && { wasBlocked }) } as const;
  return { change: { status, error }, entries: [entry], outgoing };
}

export async function buildRunEnd(
  execution: Execution,
  ending: RunEnding,
  rows: OutboxRowBuilder,
  deps: RunEndDependencies,
): Promise<EndWriteOrProblem> {
  const atMs = deps.clock.now();
  switch (ending.kind) {
    case 'completed':
      return buildCompletedEnd(execution, ending.value, atMs, rows);
    case 'continued': {
      const change = await buildContinuation(execution, ending.input, deps);
      return 'problem' in change ? change : { change, entries: [], outgoing: [] };
    }
    case 'failed':
    case 'cancelled': {
      const { kind: status, causes } = ending;
      const error = toJournalError(toError(ending.error), deps.redact);
      const leftWork = findLeftWork(execution);
      const outgoing = rows.buildParentResultRows(execution.record, { error }, leftWork);
      const facts = { ...(causes.length > 0 && { causes }), ...(leftWork && { leftWork }) };
      const entry = { kind: 'ended', atMs, status, error, ...facts } as const;
      return { change: { status, error }, entries: [entry], outgoing };
    }
  }
}

/** Returns the change that begins the next run. */
export async function buildContinuation(
  execution: Execution,
  input: unknown,
  deps: Pick<RunEndDependencies, 'versions'>,
): Promise<WorkflowChange | { readonly problem: Error }> {
  const version = await versionOfNextRun(execution, input, deps);
  if (typeof version !== 'number') return version;
  return { status: 'continued', input, seed: derivedSeed(execution.record.seed), version };
}

/**
 * Uses the newest version whose schema accepts the input, and never an older one than the run has. An input that none
 * accepts blocks this run, because corrected code can replace the input only while the history exists.
 */
async function versionOfNextRun(
  { record, workflow }: Execution,
  input: unknown,
  deps: Pick<RunEndDependencies, 'versions'>,
): Promise<number | { readonly problem: Error }> {
  for (const { options } of deps.versions(record.name)) {
    if (options.version > record.version && 'value' in (await validateStoredValue(options.input, input))) {
      return options.version;
    }
  }
  const checked = await validateStoredValue(workflow.options.input, input);
  if ('value' in checked) return record.version;
  return {
    problem: replayDivergedError(`the input of continueAsNew() does not match the "input" schema: ${checked.problem}`),
  };
}

/** Validates the method's return value and converts it to its stored form. */
export async function validateResult(
  { workflow }: Pick<Execution, 'workflow'>,
  value: unknown,
): Promise<{ readonly plain: unknown } | { readonly problem: Error }> {
  const checked = await validateValue(workflow.options.result, value);
  if ('problem' in checked) {
    return {
      problem: replayDivergedError(
        `the return value of the workflow does not match the "result" schema: ${checked.problem}`,
      ),
    };
  }
  try {
    return { plain: toStoredValue(value, 'the result of the workflow') };
  } catch (error) {
    return { problem: replayDivergedError(toError(error).message) };
  }
}

async function buildCompletedEnd(
  execution: Execution,
  value: unknown,
  atMs: number,
  rows: OutboxRowBuilder,
): Promise<EndWriteOrProblem> {
  const end = await validateResult(execution, value);
  if ('problem' in end) return end;
  const { plain } = end;
  const result = plain === undefined ? {} : { value: plain };
  const leftWork = findLeftWork(execution);
  const entry: JournalEntry = { kind: 'ended', atMs, status: 'completed', ...result, ...(leftWork && { leftWork }) };
  const lostGetters = execution.record.parent && findLostGetters(value);
  const reported = { ...result, ...(lostGetters && { lostGetters }) };
  return {
    change: { status: 'completed', result: plain },
    entries: [entry],
    outgoing: rows.buildParentResultRows(execution.record, reported, leftWork),
    resultProblem: describeUndeliverableResult(execution.record, reported, leftWork),
  };
}
