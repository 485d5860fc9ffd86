// Retries or forks a workflow: stores a new run whose journal begins with the results that it keeps.
import { checkOptionsArgument, option, type OptionTable } from '../../../core/base/option-table.js';
import { OptionChecker } from '../../../core/base/options.js';
import { readRunOrigin } from '../../../core/formats/workflow-journal.js';
import type { RestoredWorkflow, WorkflowKey, WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import { permitsIdReuse } from '../../define/id-reuse-policy.js';
import { validateStoredValue } from '../../define/runnable-workflow.js';
import {
  invalidValueError,
  runReplacedError,
  workflowNotFoundError,
  wrongStateError,
} from '../../define/workflow-errors.js';
import { describeIdLimitViolation } from '../../events/event-limits.js';
import { isEventFor, startIdOf, startIdOfFork } from '../../events/run-identity.js';
import { idReuseOf, willPassOnAllSignals } from '../../intake/id-reuse/id-reuse.js';
import { startsNextRun } from '../../intake/id-reuse/next-run.js';
import { withEventIdsOf } from '../../storage/events/event-ids.js';
import { ENDED_FOR_RETRY_ERROR, isEndedForRetry } from '../../storage/runs/forward-retries.js';
import { decodeEvent, isStopEvent, itemsOfKind } from '../../storage/events/inbox-item.js';
import { createPermitGrantEvent, heldPermits } from '../../storage/internal/permits.js';
import { withStartOptions } from '../../storage/runs/start-options.js';
import type { RerunRequest } from '../../rerun/rerun-request.js';
import { buildForkedWorkflow, buildRetriedWorkflow, type NextRunOptions } from '../../rerun/run-origin.js';
import { retriesInPlace } from '../../rerun/stuck-retry.js';
import type { ClientHost } from '../client-host.js';
import { nextEntryMs, writeAndRelease } from '../client-lease.js';
import { OPTION_IN_PLACE_PROBLEM, checkRerun, requireRetryable } from './rerun-checks.js';
import { logPreview, type RerunPreview } from './rerun-preview.js';
import { retryInPlace, type SendResume } from './resume.js';
import { leaseStuckRun, runChangedError } from './stuck-lease.js';
import { awaitChildren } from '../unfinished-children.js';

export interface RetryWorkflowOptions {
  /**
   * The first step to run again, with everything after it, even work that has finished. A name selects the first step,
   * sleep, signal or child with that name, and a number is the `at` of a journal entry.
   * @default the step that caused the failure
   */
  readonly from?: string | number | undefined;
  /**
   * Keeps the finished work and the signals that followed a compensated step or the failure. Set it only if that work is
   * still valid and has undone nothing. It cannot be combined with `from`.
   * @default false
   */
  readonly keepFinished?: boolean | undefined;
  /**
   * On a cancelled run whose compensation waits for an answer, this keeps the order: the run goes forward, and nothing is
   * undone. With `from`, it confirms that you have finished each interrupted compensation by hand.
   * @default false
   */
  readonly force?: boolean | undefined;
  /** The version of the definition for the new run. @default unchanged */
  readonly version?: number | undefined;
}

export interface ForkOptions extends RetryWorkflowOptions {
  /** The id of the new workflow. */
  readonly id: string;
  /** With `from`, gives the fork the signals that the original received after that step. @default false */
  readonly withSignals?: boolean | undefined;
}

const RETRY_OPTIONS = {
  from: option.satisfying('the name or number of a step', (from) => typeof from === 'string' || Number.isInteger(from)),
  keepFinished: option.boolean(),
  force: option.boolean(),
  version: option.positiveInteger(),
} satisfies OptionTable<RetryWorkflowOptions>;

const FORK_OPTIONS = {
  ...RETRY_OPTIONS,
  id: option.nonEmptyString({ required: 'the id of the new workflow' }),
  withSignals: option.boolean(),
} satisfies OptionTable<ForkOptions>;

export async function retryWorkflow(
  host: ClientHost,
  key: WorkflowKey,
  options: RetryWorkflowOptions,
  sendResume: SendResume,
): Promise<void> {
  const check = new OptionChecker('retry');
  checkOptionsArgument(RETRY_OPTIONS, options, check);
  checkChoice(options, check);
  check.throwIfAny();
  const request = { ...options, kind: 'retry' } as const;
  const seen = await readWorkflow(host, key);
  requireRetryable(seen, options);
  if (retriesInPlace(seen, options.force)) {
    const { version = seen.record.version } = options;
    if (version !== seen.record.version) throw wrongStateError(key, OPTION_IN_PLACE_PROBLEM);
    return retryInPlace(host, seen, sendResume);
  }
  await awaitChildren(host, seen);
  const next = await buildNextRunOptions(host, seen, 'retry', { ...options, id: key.id });
  const preview = await checkRerun(host, seen, request);
  const source = seen.record.status === 'stuck' ? await endForRetry(host, seen, options) : seen;
  const retried = withLateStopsOf(source, seen, buildRetriedWorkflow(source, next));
  const workflow = source === seen ? retried : withPermitsOf(source, retried);
  // If a concurrent retry was faster, the workflow exists and is already running again.
  if (!(await storeRerunWorkflow(host, source, workflow, request, preview))) await readWorkflow(host, key);
}

function checkChoice(options: RetryWorkflowOptions | undefined, check: OptionChecker): void {
  if (options?.from !== undefined && options.keepFinished === true) {
    check.problem('"keepFinished" cannot be combined with "from", which already keeps the work before its step');
  }
}

/** Unlike a termination, this tells no parent and returns no permit. @returns the ended run */
async function endForRetry(
  host: ClientHost,
  stuck: WorkflowSnapshot,
  options: RetryWorkflowOptions,
): Promise<WorkflowSnapshot> {
  const key = { name: stuck.record.name, id: stuck.record.id };
  const { leased } = await leaseStuckRun(host, stuck, (run) => {
    if (run.inbox.some(({ kind }) => kind === 'terminate')) throw wrongStateError(key, 'is being terminated');
    requireRetryable(run, options);
    // The checks have seen only this much of its work.
    if (run.journal.length !== stuck.journal.length) throw runChangedError(key);
  });
  const end = { status: 'terminated', error: ENDED_FOR_RETRY_ERROR } as const;
  await writeAndRelease(host, leased, [{ kind: 'ended', atMs: nextEntryMs(host, leased), ...end }], end);
  const ended = await readWorkflow(host, key);
  if (ended.record.seed !== stuck.record.seed) throw runChangedError(key);
  return ended;
}

/** The run keeps its place in its limits. */
function withPermitsOf({ inbox }: WorkflowSnapshot, next: RestoredWorkflow): RestoredWorkflow {
  const permits = heldPermits(itemsOfKind(inbox.map(decodeEvent), 'permit')).map(({ limiter }) =>
    createPermitGrantEvent({ limiter, isTimed: false }, next.record.seed, undefined),
  );
  return { ...next, inbox: [...permits, ...(next.inbox ?? [])] };
}

/** A stop that came after the call had read the stuck run is meant for the retry. `force` drops the earlier ones. */
function withLateStopsOf(
  { record, inbox }: WorkflowSnapshot,
  seen: WorkflowSnapshot,
  next: RestoredWorkflow,
): RestoredWorkflow {
  if (!isEndedForRetry(record)) return next;
  const lastSeenSeq = seen.record.status === 'stuck' ? (seen.inbox.at(-1)?.seq ?? 0) : 0;
  const stops = inbox
    .filter((event) => event.seq > lastSeenSeq && isStopEvent(event) && isEventFor(record, event))
    .map(({ seq: _seq, atMs: _atMs, ...event }) => event);
  return { ...next, inbox: [...(next.inbox ?? []), ...stops] };
}

/**
 * @param startId rejects the call if another workflow has taken the id of the original
 * @returns false if another call has stored this fork
 */
export async function forkWorkflow(
  host: ClientHost,
  key: WorkflowKey,
  options: ForkOptions,
  startId?: string,
): Promise<boolean> {
  const check = new OptionChecker('fork');
  checkOptionsArgument(FORK_OPTIONS, options, check);
  checkChoice(options, check);
  const tooLong = typeof options.id === 'string' ? describeIdLimitViolation(options.id) : undefined;
  if (tooLong !== undefined) check.problem(tooLong);
  if (options.id === key.id) check.problem('"id" must differ from the id of the original workflow');
  check.throwIfAny();
  const source = await readWorkflow(host, key);
  if (startId !== undefined && startId !== startIdOf(source.record)) throw runReplacedError(key);
  const target = { name: key.name, id: options.id };
  const isNew = (await host.records.quiet.runs.getOutline(target)) === undefined;
  if (isNew && (await storeFork(host, source, options))) return true;
  if (readRunOrigin((await readWorkflow(host, target)).journal)?.id !== key.id) {
    throw wrongStateError(target, 'already exists; choose another id for the fork');
  }
  return false;
}

/** @returns false if a concurrent call has taken the id */
async function storeFork(host: ClientHost, source: WorkflowSnapshot, options: ForkOptions): Promise<boolean> {
  const request = { ...options, kind: 'fork' } as const;
  const next = await buildNextRunOptions(host, source, 'fork', options);
  const preview = await checkRerun(host, source, request);
  const passesOn = willPassOnAllSignals(source, idReuseOf(source, host.versions(source.record.name)));
  const fork = buildForkedWorkflow(source, next, (signal) => passesOn && startsNextRun(signal, source.record));
  const record = { ...fork.record, startId: startIdOfFork(fork.record.seed) };
  await host.records.quiet.forkLinks.add(source.record, record);
  return storeRerunWorkflow(host, source, { ...fork, record }, request, preview);
}

/** @throws WorkflowError WORKFLOW_NOT_FOUND */
export async function readWorkflow(host: ClientHost, key: WorkflowKey): Promise<WorkflowSnapshot> {
  const snapshot = await host.records.quiet.runs.readInGroup(key);
  if (snapshot === undefined) throw workflowNotFoundError(key);
  return snapshot;
}

async function buildNextRunOptions(
  host: ClientHost,
  { record }: WorkflowSnapshot,
  kind: string,
  options: ForkOptions,
): Promise<NextRunOptions> {
  const { id, from, keepFinished, withSignals, version = record.version } = options;
  const key = { name: record.name, id };
  if (version !== record.version) {
    const declared = host.versions(key.name).find((workflow) => workflow.options.version === version);
    if (declared === undefined) throw invalidValueError(key, `version ${version} is not registered`);
    const input = await validateStoredValue(declared.options.input, record.input);
    if ('problem' in input) {
      throw invalidValueError(key, `its input does not match version ${version}: ${input.problem}`);
    }
  }
  const context = host.telemetry.contextOf({}, { workflow: key.name, id, kind });
  return {
    from,
    keepFinished,
    withSignals,
    seed: host.newSeed(),
    nowMs: host.clock.now(),
    recordOverrides: { id, version, ...(context && { context }) },
  };
}

async function storeRerunWorkflow(
  host: ClientHost,
  source: WorkflowSnapshot,
  next: RestoredWorkflow,
  request: RerunRequest,
  preview: RerunPreview,
): Promise<boolean> {
  const workflow = withEventIdsOf(source, withStartOptions(next, source.record), {
    permitsIdReuse: permitsIdReuse(idReuseOf(source, host.versions(source.record.name))),
    keepsAllSignals: request.from === undefined,
  });
  if (!(await host.records.quiet.runs.restore(workflow))) return false;
  const { name, id, run, version, runStartedMs } = next.record;
  logPreview(host.logger, next.record, preview, request);
  host.feed.emit({ workflow: name, id, run, atMs: runStartedMs, kind: 'started', version });
  host.dispatch({ name, id }, false);
  return true;
}
