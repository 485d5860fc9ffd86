// Says what waits, for what, and for how long. Work waits from the moment when it could have run.
import { formatDuration } from '../../../core/base/format-duration.js';
import { minutes } from '../../../core/base/options.js';
import { WAIT_REASONS } from '../../../ports/workflow/workflow-counts.js';
import type { WorkflowCount } from '../../../ports/workflow/workflow-progress.js';
import { computeHandlerStatus, type StatusInputs } from './handler-status.js';
import type { HandlerStatus, HandlerSummary, WaitRow, WorkerFigures } from './types.js';

/** A longer wait for a handler or a worker is a problem. */
export const LONG_WAIT_MS: number = minutes(1);

export interface HandlerBacklog extends Pick<HandlerSummary, 'name' | 'label' | 'worker' | 'pause' | 'subscription'> {
  /** From the broker, or else from a worker. */
  readonly backlog: number | undefined;
}

/** Adds a long wait to `computeHandlerStatus`, which `status --strict` goes by and which must not fail for a backlog. */
export function computeStatusWithWaits(facts: StatusInputs): HandlerStatus {
  const { worker } = facts;
  if (worker === undefined) return computeHandlerStatus(facts);
  const { oldestWaitMs, oldestRunMs = 0, running } = worker.health;
  // The growth of the backlog stands in for waits that a worker cannot see behind its long runs.
  const mayHideWaits = oldestRunMs >= LONG_WAIT_MS && oldestWaitMs < LONG_WAIT_MS;
  const status = computeHandlerStatus(mayHideWaits ? facts : { ...facts, history: [], reportedHistory: [] });
  if (status.level !== 'ok' || oldestWaitMs < LONG_WAIT_MS) return status;
  const formatOldestRun = (): string =>
    oldestRunMs < 1_000 ? formatDuration(Math.floor(oldestRunMs)) : formatWait(oldestRunMs);
  // The duration of a run tells a slow handler from a burst.
  const duration = worker.latency ? `about ${formatEstimate(worker.latency.p50Ms)}` : `at least ${formatOldestRun()}`;
  const pace =
    running === 0 ? '' : ` It runs ${running.toLocaleString('en-US')} at a time, and a run takes ${duration}.`;
  const cause = `Messages wait up to ${formatWait(oldestWaitMs)} for the handler.${pace}`;
  return { level: 'warning', label: 'Falling behind', cause, scope: facts.workerScope };
}

export function buildHandlerWaits({ name, label, worker, pause, subscription, backlog }: HandlerBacklog): WaitRow[] {
  const subject = { kind: 'handler', name, label } as const;
  const postponed = (subscription?.delayed ?? 0) + (worker?.waitingRetries ?? 0);
  const isPaused = pause !== undefined || worker?.health.pausedBy.includes('operator') === true;
  const rows: WaitRow[] = [
    {
      ...subject,
      reason: 'handler',
      count: backlog && countReadyEntries(backlog, postponed, worker),
      ...(subscription?.delayed === undefined && { isUpperBound: true }),
      ...(isPaused ? { isPaused } : { oldestMs: worker && knownAgeOf(worker.health) }),
    },
    { ...subject, reason: 'delay', count: postponed + (subscription?.retryBacklog ?? 0) },
  ];
  return rows.filter(({ count = 0, oldestMs = 0 }) => count > 0 || oldestMs >= LONG_WAIT_MS);
}

/** Workers time only their queued and running messages, which says nothing about a backlog of blocked or other messages. */
function knownAgeOf({ oldestWaitMs, running, blocked }: WorkerFigures['health']): number | undefined {
  if (oldestWaitMs >= LONG_WAIT_MS) return oldestWaitMs;
  const hasTimedMessages = oldestWaitMs > 0 || running > 0;
  return hasTimedMessages && blocked === 0 ? oldestWaitMs : undefined;
}

/**
 * The backlog counts a producer batch once, but workers count each of its retries, so the retries can outnumber it.
 * Running messages then show that not everything is postponed.
 */
function countReadyEntries(backlog: number, postponed: number, worker: HandlerBacklog['worker']): number {
  return backlog > postponed ? backlog - postponed : Math.min(backlog, worker?.health.running ?? 0);
}

export function buildWorkflowWaits(counts: readonly WorkflowCount[], pausedTypes: readonly string[]): WaitRow[] {
  const rows = counts.flatMap(({ name, count, waiting }): WaitRow[] => {
    if (waiting === undefined) return [];
    const subject = { kind: 'workflow', name, label: `${name} workflow` } as const;
    if (pausedTypes.includes(name)) return [{ ...subject, reason: 'worker', count, isPaused: true }];
    return [
      ...WAIT_REASONS.map((reason) => ({ ...subject, reason, ...waiting[reason] })),
      { ...subject, reason: 'event', count: count - waiting.worker.count - waiting.limit.count },
    ];
  });
  return rows.filter(({ count }) => count !== 0).toSorted((a, b) => a.name.localeCompare(b.name));
}

/** In whole seconds. */
export function formatWait(ms: number): string {
  return ms < 1_000 ? '0 s' : formatDuration(ms - (ms % 1_000));
}

/** In two significant digits, or in whole seconds from a minute on. */
function formatEstimate(ms: number): string {
  return ms < minutes(1) ? formatDuration(Number(Math.round(ms).toPrecision(2))) : formatWait(ms);
}
