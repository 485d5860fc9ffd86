// Ends or moves a sleep or a delayed start. The call takes the run's lease, and writes a form that workers of release
// 2.0.0 obey too. An event would not be safe: they would leave it unread, and end a postponed sleep at its old time.
import { describeValue } from '../../../core/base/errors.js';
import { checkOptionsArgument, option, type OptionTable } from '../../../core/base/option-table.js';
import { OptionChecker } from '../../../core/base/options.js';
import { isValidTime, toDate, type PointInTime } from '../../../core/base/temporal.js';
import { assertTimeUnits } from '../../../core/handler/mistaken-time.js';
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import type {
  AcquiredWorkflow,
  WorkflowKey,
  WorkflowRecord,
  WorkflowSnapshot,
} from '../../../ports/workflow/workflow-store.js';
import { wrongStateError } from '../../define/workflow-errors.js';
import type { ClientHost } from '../client-host.js';
import { acquireSoon, writeAndRelease } from '../client-lease.js';
import { readWorkflow } from '../repair/rerun.js';
import { runChangedError } from '../repair/stuck-lease.js';
import { planWake, type SleepSelector, type WakeRequest, type WakeWrite } from './wake-plan.js';
import { rememberWake, wasWokenInEarlierRun } from './wake-receipts.js';

export interface WakeOptions {
  /** The new end of the sleep or delay, which may be later than the old one. @default now */
  readonly until?: PointInTime | undefined;
  /** Identifies this call, so that it can wake a later sleep of a name that has been woken before. @default none */
  readonly eventId?: string | undefined;
}

const WAKE_OPTIONS = {
  until: option.satisfying('a valid Date', isValidTime),
  eventId: option.checkedSeparately(),
} satisfies OptionTable<WakeOptions>;

/** @throws ConfigurationError */
export function validateWake(host: ClientHost, sleep: SleepSelector, options: WakeOptions): WakeRequest {
  const check = new OptionChecker('wake');
  if (!isSleepSelector(sleep)) {
    check.problem(`"sleep" must be the name of a sleep, or { start: true }, got ${describeValue(sleep)}`);
  }
  checkOptionsArgument(WAKE_OPTIONS, options, check);
  check.throwIfAny();
  const { until, eventId } = options;
  check.nonEmptyString('eventId', eventId);
  check.throwIfAny();
  assertTimeUnits('wake', { until }, host.clock);
  return { sleep, untilMs: toDate(until)?.getTime(), eventId };
}

function isSleepSelector(value: unknown): boolean {
  if (typeof value === 'string') return true;
  return typeof value === 'object' && value !== null && 'start' in value && value.start === true;
}

/**
 * @returns false for a repeat
 * @throws WorkflowError WORKFLOW_NOT_FOUND or ILLEGAL_STATE
 */
export async function wakeWorkflow(host: ClientHost, key: WorkflowKey, request: WakeRequest): Promise<boolean> {
  // This check takes no lease, so a repeated or mistaken call disturbs no worker.
  const seen = await readWorkflow(host, key);
  if ((await readAndPlan(host, seen, request)) === 'repeat') return false;

  const leased = await acquireSoon(host, key, seen.record.status);
  if (leased === undefined) {
    // A simultaneous call may have been faster.
    if ((await readAndPlan(host, await readWorkflow(host, key), request)) === 'repeat') return false;
    throw wrongStateError(key, 'is held by a worker, as it is while a step runs; try again after that step');
  }
  let write: WakeWrite | 'repeat' = 'repeat';
  try {
    write = await prepareWrite(host, seen, leased, request);
  } finally {
    await release(host, leased, write === 'repeat' ? undefined : write);
  }
  if (write !== 'repeat' && write.movedStart !== undefined) await requireMovedStart(host, leased.record);
  return write !== 'repeat';
}

async function readAndPlan(
  host: ClientHost,
  { record, journal }: Pick<WorkflowSnapshot, 'record' | 'journal'>,
  request: WakeRequest,
): Promise<WakeWrite | 'repeat'> {
  const wasWoken = await wasWokenInEarlierRun(host, record, request);
  return planWake(request, { record, journal, wasWokenInEarlierRun: wasWoken, nowMs: host.clock.now() });
}

async function prepareWrite(
  host: ClientHost,
  seen: Pick<WorkflowSnapshot, 'record'>,
  leased: AcquiredWorkflow,
  request: WakeRequest,
): Promise<WakeWrite | 'repeat'> {
  const { record } = leased;
  const write = await readAndPlan(host, leased, request);
  if (write === 'repeat') return write;
  if (record.seed !== seen.record.seed) throw runChangedError({ name: record.name, id: record.id });
  await rememberWake(host, record, request);
  return write;
}

/** The error of a stuck or paused run stays. */
async function release(host: ClientHost, leased: AcquiredWorkflow, write: WakeWrite | undefined): Promise<void> {
  const { status, waits, error } = leased.record;
  if (hasEnded(status)) return;
  await writeAndRelease(host, leased, write?.entries ?? [], { status, waits: write?.waits ?? waits, error }, write);
}

/** A custom store may not know `movedStart`. */
async function requireMovedStart(host: ClientHost, { name, id, seed }: WorkflowRecord): Promise<void> {
  const key = { name, id };
  const record = await host.records.quiet.runs.getOutline(key);
  if (record?.seed !== seed || record.startWakes !== undefined) return;
  throw wrongStateError(key, 'keeps its start time, because its store does not apply "movedStart" in a write');
}
