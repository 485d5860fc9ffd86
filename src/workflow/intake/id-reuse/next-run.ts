// Begins the next run under the id of an ended workflow, and decides which waiting starts and signals belong to it.
// `records/waiting-starts.ts` stores them. The worker that ends a run, a later call and the `nextRun` controller may all
// try to begin it; the store accepts only the first.
import type { SignalWithStartRequest, UnreadSignal } from '../../../core/formats/workflow-journal.js';
import type {
  NewWorkflow,
  WorkflowEvent,
  WorkflowKey,
  WorkflowRecord,
  WorkflowSnapshot,
} from '../../../ports/workflow/workflow-store.js';
import type { IdReusePolicy } from '../../define/definition.js';
import { allowsReuse, permitsIdReuse } from '../../define/id-reuse-policy.js';
import { createStartCarryOverEvent } from '../../storage/events/event-ids.js';
import { decodeEvent } from '../../storage/events/inbox-item.js';
import { createLeftChildrenEvents } from '../../storage/events/left-children.js';
import { withStartOptions } from '../../storage/runs/start-options.js';
import {
  createJoinedStartEvent,
  createSeenIdEvent,
  createSignalWithStartEvent,
  startRequestId,
  type StartItem,
} from '../../storage/internal/waiting-starts.js';
import { latestStopSeq, unreadSignals } from '../../rerun/run-origin.js';
import { signalsToPassOn, withStartsForCollected } from './collected-signals.js';
import { idReuseOf, passesOnAllSignals } from './id-reuse.js';
import type { IntakeDependencies } from '../intake-dependencies.js';

type NextRunDependencies = Pick<IntakeDependencies, 'records' | 'clock' | 'newSeed' | 'feed'>;
type UnreadSignalWithStart = UnreadSignal & { readonly start: SignalWithStartRequest };
type StartRequest = Pick<UnreadSignalWithStart, 'eventId' | 'start' | 'seq'>;

/** The signal that began a run cannot begin another one, so code that never reads it does not restart for ever. */
export function startsNextRun(signal: UnreadSignal, { startId }: WorkflowRecord): signal is UnreadSignalWithStart {
  return signal.start !== undefined && signal.eventId !== startId;
}

/**
 * Replaces the ended workflow. The new run first receives the signals that `previous` passes on, and then `events`.
 * @returns false if another start was faster
 */
export async function startNextRun(
  previous: WorkflowSnapshot,
  policy: IdReusePolicy | undefined,
  workflow: NewWorkflow,
  events: readonly WorkflowEvent[],
  deps: NextRunDependencies,
): Promise<boolean> {
  // A start that waited for this end was confirmed before the one that `events` belong to.
  if (events.length > 0 && startsAfterStop(previous, policy).length > 0) {
    await restartIfSignalsUnread(previous, policy, undefined, deps);
    return false;
  }
  const { name, id, run, seed, startEventId } = previous.record;
  const nowMs = deps.clock.now();
  const numbers = { run: run + 1, runOffset: run, createdMs: nowMs, runStartedMs: nowMs };
  const record = { name, id, ...workflow, ...numbers, status: 'running', waits: [] } as const;
  const inbox = [
    ...createLeftChildrenEvents(previous),
    ...(startEventId === undefined ? [] : [createSeenIdEvent(startRequestId(startEventId))]),
    ...startsAfterStop(previous, policy).map(createJoinedStartEvent),
    ...signalEventsForNextRun(previous, policy),
    ...events,
  ];
  const next = withStartOptions({ record, journal: [], inbox, replacesSeed: seed, keepsEventIds: true }, workflow);
  const isStored = await deps.records.runs.restore(next);
  if (isStored) {
    deps.feed.emit({ workflow: name, id, run: record.run, atMs: nowMs, kind: 'started', version: record.version });
  }
  return isStored;
}

/** Begins the next run if the ended workflow has starts or signals to pass on. @returns whether it has */
export async function restartIfSignalsUnread(
  previous: WorkflowSnapshot,
  policy: IdReusePolicy | undefined,
  context: NewWorkflow['context'],
  deps: NextRunDependencies,
): Promise<boolean> {
  const requests = requestsForNextRun(previous, policy);
  const first = requests.findLast(({ start }) => start.replaces) ?? requests[0];
  if (first === undefined) return false;
  const { replaces: _replaces, ...start } = first.start;
  const workflow = {
    ...start,
    seed: first.start.seed ?? deps.newSeed(),
    startId: first.eventId,
    ...(context && { context }),
  };
  await startNextRun(previous, policy, workflow, [], deps);
  return true;
}

/** @returns whether the workflow has ended with signals that begin its next run */
export async function beginRunForUnreadSignals(
  key: WorkflowKey,
  context: NewWorkflow['context'],
  deps: NextRunDependencies & Pick<IntakeDependencies, 'versions'>,
): Promise<boolean> {
  const previous = await deps.records.runs.read(key);
  const policy = previous && idReuseOf(previous, deps.versions(key.name));
  return previous !== undefined && restartIfSignalsUnread(previous, policy, context, deps);
}

/** The starts, with or without a signal, that belong to the next run. The last replacement begins it, or else the first start. */
export function requestsForNextRun(
  previous: WorkflowSnapshot,
  policy: IdReusePolicy | undefined,
): readonly StartRequest[] {
  const requests = [...signalsForNextRun(previous, policy), ...startsAfterStop(previous, policy)];
  return requests.toSorted((one, other) => (one.seq ?? 0) - (other.seq ?? 0));
}

/** The starts that wait for an unfinished run to stop. */
export function requestsAwaitingStop(
  run: WorkflowSnapshot,
  policy: IdReusePolicy | undefined,
): readonly StartRequest[] {
  return requestsForNextRun({ ...run, record: { ...run.record, status: 'cancelled' } }, policy);
}

/** Reads the history only if the inbox has a start. */
export async function readRequestsAwaitingStop(
  key: WorkflowKey,
  { inboxes, runs }: NextRunDependencies['records'],
  versions: Parameters<typeof idReuseOf>[1],
): Promise<readonly StartRequest[]> {
  if (!(await inboxes.items(key)).some((item) => 'start' in item)) return [];
  const run = await runs.read(key);
  return run === undefined ? [] : requestsAwaitingStop(run, idReuseOf(run, versions));
}

/** A start that was confirmed after a cancellation or termination acts as if the run had ended at once. */
function startsAfterStop(
  previous: WorkflowSnapshot,
  policy: IdReusePolicy | undefined,
): readonly (StartRequest & StartItem)[] {
  const { record, inbox } = previous;
  const stopSeq = latestStopSeq(previous);
  if (stopSeq === undefined || !allowsReuse(policy, record.status)) return [];
  return inbox.flatMap((event) => {
    const item = decodeEvent(event);
    const isLater = event.seq > stopSeq && event.eventId !== record.startId;
    return isLater && item.kind === 'start' && item.start !== undefined
      ? { ...item, start: item.start, seq: event.seq }
      : [];
  });
}

function signalsForNextRun(
  previous: WorkflowSnapshot,
  policy: IdReusePolicy | undefined,
): readonly UnreadSignalWithStart[] {
  if (!allowsReuse(policy, previous.record.status)) return [];
  const signals = withStartsForCollected(unreadSignals(previous), previous).filter((signal) =>
    startsNextRun(signal, previous.record),
  );
  if (passesOnAllSignals(policy, previous.record)) return signals;
  // A cancellation or termination applies to the signals before it. A later one begins a run, as it would after the end.
  const stopSeq = latestStopSeq(previous) ?? Infinity;
  return signals.filter(({ seq = 0 }) => seq > stopSeq);
}

/** Adds the collected signals, and those that follow a start after a stop unless the stopped run's handle sent them. */
function signalEventsForNextRun(previous: WorkflowSnapshot, policy: IdReusePolicy | undefined): WorkflowEvent[] {
  const stopSeq = latestStopSeq(previous) ?? Infinity;
  const startSeq = requestsForNextRun(previous, policy).find(({ seq = 0 }) => seq > stopSeq)?.seq ?? Infinity;
  const following = previous.inbox.filter((event) => {
    const item = decodeEvent(event);
    return event.seq > startSeq && event.startId === undefined && item.kind === 'signal' && item.start === undefined;
  });
  const unread = withStartsForCollected(unreadSignals(previous), previous);
  const passedOn = passesOnAllSignals(policy, previous.record)
    ? signalsToPassOn(unread, previous, (signal) => startsNextRun(signal, previous.record))
    : signalsForNextRun(previous, policy);
  const followingIds = new Set(following.map(({ eventId }) => eventId));
  return passedOn
    .filter(({ eventId }) => !followingIds.has(eventId))
    .map((signal) => ({
      ...(signal.start === undefined ? signal : createSignalWithStartEvent(signal)),
      seq: signal.seq ?? 0,
    }))
    .concat(following)
    .toSorted((one, other) => one.seq - other.seq)
    .map(({ seq: _seq, ...event }) => event);
}

/** Whether a start follows a stop, and still waits for the stopped run to end. */
export async function awaitsNextRun(key: WorkflowKey, requestId: string, deps: NextRunDependencies): Promise<boolean> {
  const inbox = await deps.records.inboxes.read(key);
  const request = inbox.find(({ eventId }) => eventId === requestId);
  if (request === undefined) return false;
  const snapshot = await deps.records.runs.read(key);
  if (snapshot === undefined) return false;
  return snapshot.record.startId === requestId || request.seq > (latestStopSeq(snapshot) ?? Infinity);
}

/** Call before `continueAsNew` empties the journal, which tells handles whether their start joined this run. */
export async function carryOverStarts(
  key: WorkflowKey,
  policy: IdReusePolicy | undefined,
  deps: Pick<IntakeDependencies, 'records' | 'newSeed'>,
): Promise<void> {
  if (!permitsIdReuse(policy)) return;
  const snapshot = await deps.records.runs.read(key);
  const event = snapshot && createStartCarryOverEvent(snapshot, deps.newSeed());

  if (event !== undefined) await deps.records.inboxes.append(key, event);
}
