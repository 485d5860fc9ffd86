// Picks the most serious condition of a handler and explains its cause.
import { formatDuration } from '../../../core/base/format-duration.js';
import { minutes, seconds } from '../../../core/base/options.js';
import { pluralizeCount } from '../../../core/base/pluralize.js';
import type { OutcomeCounts } from '../../../handlers/hooks/outcome-counter.js';
import type { AllWorkersPause } from '../../../handlers/status/pause-state.js';
import type { WorkerHandlerReport } from './combined-figures.js';
import { mainFailureOf } from './main-failures.js';
import type { HandlerStatus, SubscriptionFigures, SubscriptionSample, WorkerFigures, WorkerScope } from './types.js';

const FAILING_RATIO_THRESHOLD = 0.1;
/** Deferrals also pass through a retry topic, so only a large share indicates failures. */
const RETRY_RATIO_THRESHOLD = 0.9;
const BACKLOG_TREND_WINDOW_MS = seconds(30);
const NO_ACK_WARNING_MS = seconds(20);
const MIN_BACKLOG_GROWTH = 100;
const SLOW_RUN_THRESHOLD_MS = minutes(5);

export interface StatusInputs {
  readonly sources: readonly WorkerHandlerReport[];
  /** The combined figures of `sources`. */
  readonly worker: WorkerFigures | undefined;
  readonly workerScope: WorkerScope;
  /** Whether a worker that runs the handler and reports its status would be among the `sources`. */
  readonly knowsAllWorkers: boolean;
  readonly pause: AllWorkersPause | undefined;
  readonly subscription: SubscriptionFigures | undefined;
  readonly history: readonly SubscriptionSample[];
  /** From the workers. It shows the trend while `history` is too short. */
  readonly reportedHistory?: readonly SubscriptionSample[] | undefined;
}

type DetectedStatus = Omit<HandlerStatus, 'scope'> | undefined;
type HandlerMetrics = Pick<WorkerFigures, 'health' | 'lastMinute' | 'perSecond'>;

interface FailureReasons {
  readonly mainFailure: string | undefined;
  /** The failure of one blocked key. */
  readonly blockedKeyReason: string | undefined;
}

export function computeHandlerStatus(facts: StatusInputs): HandlerStatus {
  const status = statusWithoutBacklogRisk(facts);
  const risk = detectBacklogRisk(facts);
  if (risk === undefined) return status;
  // The risk is greatest while the handler is stopped, so no other condition may hide it.
  return status.level === 'ok' || status.level === 'unknown'
    ? risk
    : { ...status, cause: `${status.cause ?? status.label} (${risk.label}: ${risk.cause})` };
}

function statusWithoutBacklogRisk(facts: StatusInputs): HandlerStatus {
  const { worker, subscription, workerScope: scope, knowsAllWorkers } = facts;
  const reported = statusFromWorkerReports(facts);
  const shared = (subscription && statusFromSubscription(subscription, facts)) ?? detectFallingBehind(facts);
  if (reported !== undefined && (reported.level === 'error' || shared?.level !== 'error')) {
    return { ...reported, scope };
  }
  if (shared !== undefined) return { ...shared, scope: 'subscription' };
  if (worker !== undefined) return { level: 'ok', label: 'Running', cause: worker.health.reason, scope };
  if (subscription?.consumers !== undefined) return { level: 'ok', label: 'Connected', scope: 'subscription' };
  return knowsAllWorkers
    ? { level: 'error', label: 'No workers', cause: 'No worker that reports its status runs the handler.', scope }
    : { level: 'unknown', label: 'Unknown', scope: 'subscription' };
}

function detectBacklogRisk({ worker, subscription, workerScope }: StatusInputs): HandlerStatus | undefined {
  const status = { level: 'warning', label: 'Backlog at risk' } as const;
  if (worker?.health.warning !== undefined) return { ...status, cause: worker.health.warning, scope: workerScope };
  if (subscription?.isUnregistered !== true) return undefined;
  const cause = 'The subscription is not permanently registered on its scalable topic. Run "pulsework doctor".';
  return { ...status, cause, scope: 'subscription' };
}

/** Sorts errors first, then failing handlers, then the other warnings. */
export function compareByUrgency(a: { readonly status: HandlerStatus }, b: { readonly status: HandlerStatus }): number {
  const rank = ({ level, label }: HandlerStatus): number =>
    label === 'Failing' ? 1 : { error: 0, warning: 2, unknown: 3, ok: 4 }[level];
  return rank(a.status) - rank(b.status);
}

function statusFromWorkerReports({ sources, worker, pause }: StatusInputs): DetectedStatus {
  const conditionOf = (figures: HandlerMetrics, reports: readonly WorkerHandlerReport[]): DetectedStatus => {
    const failures = failureReasonsOf(reports);
    return detectStopped(figures, failures) ?? detectFailingOrSlow(figures, failures);
  };
  const combined = worker && conditionOf(worker, sources);
  if (pause !== undefined && combined?.level !== 'error') return pausedStatus(pause, sources);
  const each = sources.map((source) => conditionOf(source, [source]));
  // The sums can hide one broken worker among many.
  const condition = combined ?? each.find((one) => one?.label === 'Failing');
  const affected = sources.filter((_, at) => each[at]?.label === condition?.label);
  if (condition === undefined || affected.length === 0 || affected.length === sources.length) return condition;
  const example = affected.length === 1 ? ` (${affected[0]?.worker})` : `, such as ${affected[0]?.worker}`;
  const share = `On ${affected.length} of ${sources.length} workers${example}`;
  return {
    ...condition,
    cause: `${share}: ${condition.cause}`,
    share: { affected: affected.length, total: sources.length },
  };
}

function failureReasonsOf(sources: readonly WorkerHandlerReport[]): FailureReasons {
  const blocked = sources.find(({ blockedKeys }) => blockedKeys.rows.length > 0);
  return { mainFailure: mainFailureOf(sources), blockedKeyReason: blocked?.blockedKeys.rows[0]?.reason };
}

function pausedStatus({ reason }: AllWorkersPause, sources: readonly WorkerHandlerReport[]): DetectedStatus {
  const active = sources.filter(({ health }) => !health.pausedBy.includes('operator')).length;
  const doubt = active === 0 ? '' : ` ${pluralizeCount(active, 'worker has', 'workers have')} not confirmed the pause.`;
  const cause = `An operator paused the handler.${doubt}${reason ? ` Reason: ${reason}` : ''}`;
  return { level: 'warning', label: 'Paused', cause };
}

function detectStopped({ health }: HandlerMetrics, { mainFailure, blockedKeyReason }: FailureReasons): DetectedStatus {
  const { state, reason, pausedBy, dependenciesDown, blocked, fullKey } = health;
  if (state === 'draining') return { level: 'warning', label: 'Draining', cause: 'The worker is shutting down.' };
  if (dependenciesDown.length > 0) {
    const cause = appendMainError(`Waiting for ${dependenciesDown.join(', ')} to recover.`, mainFailure);
    return { level: 'error', label: 'Dependency down', cause };
  }
  if (pausedBy.includes('broad-failure')) {
    const cause = appendMainError('The handler is paused because most messages fail.', mainFailure);
    return { level: 'error', label: 'Circuit open', cause };
  }
  if (blocked > 0) {
    const summary = describeBlockedMessages(health, blockedKeyReason !== undefined);
    const cause =
      blockedKeyReason === undefined
        ? appendMainError(summary, mainFailure)
        : `${summary} ${blocked > 1 ? 'For example' : 'Error'}: ${blockedKeyReason}`;
    return { level: 'error', label: 'Blocked', cause };
  }
  if (state === 'degraded') {
    return { level: 'error', label: 'Stalled', cause: fullKey === undefined ? reason : `${reason}: ${fullKey}` };
  }
  // The other pauses are backpressure. They make the handler degraded if they last.
  if (pausedBy.includes('operator')) {
    return { level: 'warning', label: 'Paused', cause: 'The handler was paused inside the worker.' };
  }
  return undefined;
}

function describeBlockedMessages({ blocked, pausedBy }: WorkerFigures['health'], hasKeys: boolean): string {
  const sentences = [`${pluralizeCount(blocked, 'message needs', 'messages need')} manual intervention.`];
  if (!hasKeys) sentences.push('Fix the cause, then restart the worker.');
  if (pausedBy.length > 0) sentences.push(`The whole handler is paused (${pausedBy.join(', ')}).`);
  return sentences.join(' ');
}

function detectFailingOrSlow(
  { health, lastMinute, perSecond }: HandlerMetrics,
  { mainFailure }: FailureReasons,
): DetectedStatus {
  const [failures, runs] = countFailuresAndRuns(lastMinute);
  const [failureRate, runRate] = countFailuresAndRuns(perSecond);
  // The rates show a new failure before it makes up a tenth of the minute.
  if (failures > 0 && (failures >= FAILING_RATIO_THRESHOLD * runs || failureRate > FAILING_RATIO_THRESHOLD * runRate)) {
    const cause = `${failures.toLocaleString('en-US')} of ${pluralizeCount(runs, 'run')} failed in the last minute.`;
    return { level: 'warning', label: 'Failing', cause: appendMainError(cause, mainFailure) };
  }
  const { oldestRunMs = 0 } = health;
  if (oldestRunMs < SLOW_RUN_THRESHOLD_MS) return undefined;
  const age = formatDuration(oldestRunMs - (oldestRunMs % minutes(1)));
  return { level: 'warning', label: 'Slow', cause: `A run started ${age} ago. Set "timeoutMs" to limit runs.` };
}

function countFailuresAndRuns({ retried, failed, succeeded, skipped, deferred }: OutcomeCounts): [number, number] {
  return [retried + failed, retried + failed + succeeded + skipped + deferred];
}

function statusFromSubscription(subscription: SubscriptionFigures, { worker, history }: StatusInputs): DetectedStatus {
  const { isMissing, isBlocked, consumers, delayed = 0 } = subscription;
  if (isBlocked === true || consumers?.some((each) => each.isBlocked) === true) {
    const cause = 'The broker withholds messages, because too many are unacknowledged.';
    return { level: 'error', label: 'Unacked limit', cause };
  }
  // A worker reports its own stalls, with their causes.
  if (worker !== undefined) return undefined;
  if (isMissing === true) {
    const cause = 'The subscription does not exist. Start a worker, or check the namespace and PULSAR_ADMIN_URL.';
    return { level: 'error', label: 'Not subscribed', cause };
  }
  if (consumers?.length !== 0) {
    return detectNoProgress(history, delayed) ?? detectMissingAcks(history) ?? detectAllMessagesRetried(history);
  }
  return { level: 'error', label: 'No consumers', cause: 'No worker is connected to the subscription.' };
}

function detectNoProgress(history: readonly SubscriptionSample[], delayed: number): DetectedStatus {
  const { atMs: endMs = 0, backlog: last = 0 } = history.at(-1) ?? {};
  const from = history.findLastIndex(({ atMs }) => endMs - atMs >= BACKLOG_TREND_WINDOW_MS);
  const isStuck = ({ backlog = 0, deliveredPerSecond }: SubscriptionSample): boolean =>
    deliveredPerSecond === 0 && backlog > delayed && backlog <= last;
  if (from < 0 || !history.slice(from).every(isStuck)) return undefined;
  const cause =
    'The backlog is not shrinking, and nothing is being delivered. The workers may be paused, blocked or waiting to retry; check their logs.';
  return { level: 'warning', label: 'No progress', cause };
}

/** Deliveries must recur, so that one long run does not count. */
function detectMissingAcks(history: readonly SubscriptionSample[]): DetectedStatus {
  const { atMs: endMs = 0, ackMarker, backlog = 0 } = history.at(-1) ?? {};
  const from = history.findLastIndex(
    (point) => point.ackMarker !== ackMarker || point.deliveredPerSecond === undefined,
  );
  const [first, second] = history.slice(from + 1).filter(({ deliveredPerSecond = 0 }) => deliveredPerSecond > 0);
  if (ackMarker === undefined || backlog === 0 || first === undefined || second === undefined) return undefined;
  if (endMs - first.atMs < NO_ACK_WARNING_MS) return undefined;
  const cause = `The broker delivers messages, but none was acknowledged for ${formatDuration(seconds(Math.floor((endMs - first.atMs) / 1_000)))}. The runs fail or take longer than that; check the workers' logs.`;
  return { level: 'warning', label: 'Failing', cause };
}

/** A failed message that moves to the retry topic is acknowledged, so `detectMissingAcks` misses it. */
function detectAllMessagesRetried(history: readonly SubscriptionSample[]): DetectedStatus {
  const endMs = history.at(-1)?.atMs ?? 0;
  const from = history.findLastIndex(({ atMs }) => endMs - atMs >= NO_ACK_WARNING_MS);
  const total = (rate: 'deliveredPerSecond' | 'retriedPerSecond'): number =>
    history.slice(from + 1).reduce((sum, point) => sum + (point[rate] ?? 0), 0);
  const delivered = total('deliveredPerSecond');
  if (from < 0 || delivered === 0 || total('retriedPerSecond') < RETRY_RATIO_THRESHOLD * delivered) return undefined;
  const cause = "The retry topic receives about as many messages as the broker delivers; check the workers' logs.";
  return { level: 'warning', label: 'Failing', cause };
}

/** Both halves of the window must show growth, so that a single burst does not count. */
function detectFallingBehind({ history, reportedHistory = [] }: StatusInputs): DetectedStatus {
  const [first, middle, last] = backlogsInTrendWindow(history) ?? backlogsInTrendWindow(reportedHistory) ?? [0, 0, 0];
  if (Math.min(middle - first, last - middle) < MIN_BACKLOG_GROWTH / 2) return undefined;
  const cause = `Messages arrive faster than they are acknowledged. The backlog has grown to ${pluralizeCount(last, 'entry', 'entries')}.`;
  return { level: 'warning', label: 'Falling behind', cause };
}

/** The backlog at the start, in the middle and at the end. Undefined if the history does not cover the window. */
function backlogsInTrendWindow(history: readonly SubscriptionSample[]): [number, number, number] | undefined {
  const endMs = history.at(-1)?.atMs ?? 0;
  const backlogAtAge = (ageMs: number): number | undefined =>
    history.findLast(({ atMs }) => endMs - atMs >= ageMs && endMs - atMs <= minutes(2))?.backlog;
  const first = backlogAtAge(BACKLOG_TREND_WINDOW_MS);
  const middle = backlogAtAge(BACKLOG_TREND_WINDOW_MS / 2);
  const last = backlogAtAge(0);
  return first === undefined || middle === undefined || last === undefined ? undefined : [first, middle, last];
}

function appendMainError(text: string, error: string | undefined): string {
  return error === undefined ? text : `${text} Most common error: ${error}`;
}
