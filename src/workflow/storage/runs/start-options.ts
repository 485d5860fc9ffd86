// The start time and the timeout that a caller gives to one run.
import {
  readFormatVersion,
  type RunStartOptions,
  type Wake,
  type WorkflowWait,
} from '../../../core/formats/workflow-journal.js';
import type {
  InboxEvent,
  RestoredWorkflow,
  WorkflowRecord,
  WorkflowSnapshot,
  WorkflowWrite,
} from '../../../ports/workflow/workflow-store.js';

const MAX_START_WAKES = 100;

export function hasStartOptions({ startAtMs, timeoutMs }: RunStartOptions = {}): boolean {
  return startAtMs !== undefined || timeoutMs !== undefined;
}

/** Leaves out every other field, and a start time that has passed. */
export function remainingStartOptions({ startAtMs, timeoutMs }: RunStartOptions, nowMs: number): RunStartOptions {
  return {
    ...(startAtMs !== undefined && startAtMs > nowMs && { startAtMs }),
    ...(timeoutMs !== undefined && { timeoutMs }),
  };
}

/** @param run a run that would begin now, at its `runStartedMs` */
export function withStartOptions(run: RestoredWorkflow, given: RunStartOptions): RestoredWorkflow {
  const { startAtMs: _startAtMs, ...record } = run.record;
  const options = remainingStartOptions(given, record.runStartedMs);
  if (!hasStartOptions(options)) return { ...run, record };
  const { startAtMs } = options;
  const delay = startAtMs !== undefined && {
    ...startTimes(record, startAtMs),
    waits: [createStartDelayWait(startAtMs)],
  };
  return {
    ...run,
    record: { ...record, ...options, ...delay },
  };
}

type MovedStart = NonNullable<WorkflowWrite['movedStart']>;

function startTimes({ retriedMs }: Pick<WorkflowRecord, 'retriedMs'>, startAtMs: number): MovedStart {
  return { startAtMs, runStartedMs: startAtMs, ...(retriedMs !== undefined && { retriedMs: startAtMs }) };
}

export function moveStart(record: WorkflowRecord, startAtMs: number, wake: Wake): MovedStart {
  const wakes = [...(record.startWakes ?? []), wake];
  // The first wake has the original time.
  const startWakes = wakes.length > MAX_START_WAKES ? wakes.toSpliced(1, 1) : wakes;
  return { ...startTimes(record, startAtMs), startWakes };
}

/** The events that came with a delayed start arrive at its time, so they move with it. */
export function arrivalMsOf({ startAtMs, startWakes }: WorkflowRecord, { atMs }: InboxEvent): number {
  return atMs === startWakes?.[0]?.fromMs ? (startAtMs ?? atMs) : atMs;
}

export function createStartDelayWait(untilMs: number): WorkflowWait {
  return { command: 'sleep', name: `its start at ${new Date(untilMs).toISOString()}`, untilMs, isStartDelay: true };
}

/** False for the runs that follow it by `continueAsNew`. */
export function isDelayedRun({ startAtMs, runStartedMs }: WorkflowRecord): boolean {
  return startAtMs === runStartedMs;
}

/** Whether a run is delayed and its code has not begun. Its start time may have passed. */
export function awaitsDelayedStart({ record, journal }: Pick<WorkflowSnapshot, 'record' | 'journal'>): boolean {
  return isDelayedRun(record) && journal.every((entry) => readFormatVersion(entry) !== undefined);
}

/** Releases 1.2.0 to 1.9.0 put a format marker into the journal of a run with start options. */
export function withoutFence<T extends WorkflowSnapshot>(snapshot: T): T {
  if (!hasStartOptions(snapshot.record)) return snapshot;
  return { ...snapshot, journal: snapshot.journal.filter((entry) => !('isFence' in entry)) };
}
