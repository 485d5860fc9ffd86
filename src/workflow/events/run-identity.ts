// An id outlives its runs, so everything that reaches a run from outside is addressed in one of three ways:
// - The answer to a command names the run that asked, by its seed.
// - A call through the handle of a start names that start, which covers its continuations and retries.
// - Any other call names only the id, and reaches whichever run has it.
import type { WorkflowEvent, WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { sha256 } from '../../system/sha256.js';

/** All fields are absent in a call for whichever run has the id. */
export interface RunAddress {
  /** The `startIdOf` the run, once the caller knows it. */
  readonly startId?: string | undefined;
  /** The stored id of the caller's start, which may have joined a run that another start began. */
  readonly requestId?: string | undefined;
  /** When the caller's start was accepted. A younger workflow cannot have refused it. */
  readonly requestMs?: number | undefined;
}

/** Above every real run number, and within a signed 32-bit integer. */
const MIN_REPLY_RUN_NUMBER = 2 ** 30;
const FORK_START_PREFIX = '/fork/';

/** Another service may add a `requestId` of its own to an event, but only a handle sends `requestMs` with it. */
export function namesRun({ startId, requestId, requestMs }: RunAddress): boolean {
  return startId !== undefined || (requestId !== undefined && requestMs !== undefined);
}

/** Stays the same across `continueAsNew` and retries. Earlier releases and some custom stores do not store `startId`. */
export function startIdOf({ startId, createdMs, runOffset = 0 }: WorkflowRecord): string {
  return startId ?? `${createdMs}/${runOffset}`;
}

export function startIdOfFork(seed: string): string {
  return FORK_START_PREFIX + seed;
}

export function isStartOfFork({ startId = '' }: WorkflowRecord): boolean {
  return startId.startsWith(FORK_START_PREFIX);
}

export function isEventFor(record: WorkflowRecord, { startId }: WorkflowEvent): boolean {
  return startId === undefined || startId === startIdOf(record);
}

/**
 * The `run` in the address of a remote step. Services copy only the numbers of an address into their reply, and run
 * numbers begin again after a deletion, so this number stands for the seed.
 */
export function replyRunNumberOf({ seed }: WorkflowRecord): number {
  return MIN_REPLY_RUN_NUMBER + (Number.parseInt(sha256(seed).slice(0, 8), 16) % MIN_REPLY_RUN_NUMBER);
}

/** Whether a child's result or a remote reply answers this run. Earlier releases name only the run number. */
export function isAnswerFor(
  record: WorkflowRecord,
  { run, seed }: { readonly run: number; readonly seed?: string | undefined },
): boolean {
  if (seed !== undefined) return seed === record.seed;
  return run === record.run || run === replyRunNumberOf(record);
}
