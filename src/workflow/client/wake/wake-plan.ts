// Decides what a call of `wake` writes to a run, whether it is a repeat, or why it is refused.
import {
  mayOmitWaits,
  hasEnded,
  type JournalEntry,
  type Wake,
  type WorkflowWait,
} from '../../../core/formats/workflow-journal.js';
import type { WorkflowRecord, WorkflowSnapshot, WorkflowWrite } from '../../../ports/workflow/workflow-store.js';
import { wrongStateError } from '../../define/workflow-errors.js';
import { awaitsDelayedStart, createStartDelayWait, moveStart } from '../../storage/runs/start-options.js';
import { createWakeEntry, sleepsNamed, type RecordedSleep } from '../../storage/runs/wakes.js';
import { describeWait } from '../../execution/command.js';
import { stateChangedError } from '../repair/stuck-lease.js';

const MAX_WAITS_IN_ERROR = 5;

/** The name of a sleep, or the delayed start. */
export type SleepSelector = string | { readonly start: true };

export interface WakeRequest extends Pick<Wake, 'untilMs' | 'eventId'> {
  readonly sleep: SleepSelector;
  /** When the sleep that an operator was shown ends. */
  readonly shownDueMs?: number | undefined;
}

export interface WakeFacts extends Pick<WorkflowSnapshot, 'record' | 'journal'> {
  /** A run before this one has had the call's `eventId` or, if the call has none, any wake of this sleep's name. */
  readonly wasWokenInEarlierRun: boolean;
  readonly nowMs: number;
}

export interface WakeWrite extends Pick<WorkflowWrite, 'movedStart'> {
  readonly entries: readonly JournalEntry[];
  readonly waits: readonly WorkflowWait[];
}

/** @throws WorkflowError ILLEGAL_STATE */
export function planWake(request: WakeRequest, facts: WakeFacts): WakeWrite | 'repeat' {
  const { sleep } = request;
  return typeof sleep === 'string' ? planForSleep(sleep, request, facts) : planForStart(request, facts);
}

function planForSleep(name: string, request: WakeRequest, facts: WakeFacts): WakeWrite | 'repeat' {
  const { record, journal, wasWokenInEarlierRun, nowMs } = facts;
  if (record.waits.some((wait) => isSleepWait(wait, name) && wait.isScopeTimer === true)) {
    throw scopeTimerError(record, name);
  }
  const sleeps = sleepsNamed(journal, name);
  const open = sleeps.filter((sleep) => isOpen(sleep, name, record));
  const wakes = sleeps.flatMap((sleep) => sleep.wakes);
  if (request.eventId === undefined) {
    const hasWokenAnother =
      wasWokenInEarlierRun || sleeps.some((each) => each.wakes.length > 0 && !open.includes(each));
    // Nothing tells a command that was pasted twice from a wish to wake the next round of a loop.
    if (hasWokenAnother && open.length > 0) throw sleepsAgainError(record, name);
    if (isRepeat(request, wakes) && open.every((sleep) => sleep.wakes.length > 0)) return 'repeat';
  } else if (wasWokenInEarlierRun || isRepeat(request, wakes)) return 'repeat';

  if (open.length === 0) throw notSleepingError(record, `does not sleep at ${JSON.stringify(name)}`);
  requireShown(request, record, open);
  return {
    entries: open.map(({ at, dueMs }) =>
      createWakeEntry(journal, at, newDueMs(request, dueMs, nowMs), toWake(request, dueMs, nowMs)),
    ),
    waits: record.waits.map((wait) =>
      isSleepWait(wait, name) ? { ...wait, untilMs: newDueMs(request, wait.untilMs ?? nowMs, nowMs) } : wait,
    ),
  };
}

/** After its time, a run may have asked for a permit, whose ticket contains that time. */
function planForStart(request: WakeRequest, facts: WakeFacts): WakeWrite | 'repeat' {
  const { record, nowMs } = facts;
  const { status, runStartedMs: dueMs, startWakes = [] } = record;
  if (isRepeat(request, startWakes)) return 'repeat';
  if (status !== 'running' || !awaitsDelayedStart(facts) || dueMs <= nowMs) {
    throw notSleepingError(record, 'does not wait for a start time in the future');
  }
  requireShown(request, record, [{ dueMs }]);
  const startAtMs = newDueMs(request, dueMs, nowMs);
  return {
    entries: [],
    waits: [createStartDelayWait(startAtMs)],
    movedStart: moveStart(record, startAtMs, toWake(request, dueMs, nowMs)),
  };
}

/** Only the waits of the record show that a sleep has lost a race. If their list is full, moving such a sleep is harmless. */
function isOpen({ hasFinished, dueMs }: RecordedSleep, name: string, { status, waits }: WorkflowRecord): boolean {
  if (hasFinished || status === 'blocked') return false;
  return mayOmitWaits(waits) || waits.some((wait) => isSleepWait(wait, name) && wait.untilMs === dueMs);
}

function isSleepWait(wait: WorkflowWait, name: string): boolean {
  return wait.command === 'sleep' && wait.name === name;
}

/** Without an `eventId`, only the latest wake counts, so that a caller can return to an earlier time. */
function isRepeat({ eventId, untilMs }: WakeRequest, earlier: readonly Wake[]): boolean {
  if (eventId !== undefined) return earlier.some((wake) => wake.eventId === eventId);
  const latest = earlier.at(-1);
  return latest !== undefined && latest.untilMs === untilMs;
}

/** A time in the past means now, so that the sleep does not overtake a signal that was published before the call. */
function newDueMs({ untilMs = -Infinity }: WakeRequest, dueMs: number, nowMs: number): number {
  return untilMs > nowMs ? untilMs : Math.min(dueMs, nowMs);
}

function toWake({ untilMs, eventId }: WakeRequest, fromMs: number, atMs: number): Wake {
  return { atMs, fromMs, ...(untilMs !== undefined && { untilMs }), ...(eventId !== undefined && { eventId }) };
}

function requireShown(
  { shownDueMs }: WakeRequest,
  { name, id }: WorkflowRecord,
  open: readonly Pick<RecordedSleep, 'dueMs'>[],
): void {
  if (shownDueMs === undefined || open.some(({ dueMs }) => dueMs === shownDueMs)) return;
  throw stateChangedError({ name, id });
}

function scopeTimerError({ name, id }: WorkflowRecord, timer: string): Error {
  return wrongStateError({ name, id }, `cannot be woken at ${JSON.stringify(timer)}, which is the timer of a scope`);
}

function sleepsAgainError({ name, id }: WorkflowRecord, sleep: string): Error {
  return wrongStateError(
    { name, id },
    `has already been woken at ${JSON.stringify(sleep)}, and sleeps there again; if you mean to wake this sleep too, pass a new "eventId" (--event-id)`,
  );
}

function notSleepingError({ name, id, status, waits }: WorkflowRecord, problem: string): Error {
  const key = { name, id };
  if (hasEnded(status)) return wrongStateError(key, `has already ended (${status})`);
  if (status === 'blocked') return wrongStateError(key, 'is blocked; deploy a fix before you wake it');
  const shown = waits.slice(0, MAX_WAITS_IN_ERROR).map(describeWait);
  return wrongStateError(key, shown.length === 0 ? problem : `${problem}; it waits for ${shown.join(', ')}`);
}
