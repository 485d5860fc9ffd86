// Picks the most serious condition of a handler and explains its cause.
import { durationText } from '../../core/base/duration-text.js';
import { minutes, seconds } from '../../core/base/options.js';
import type { HandlerStatus, SubscriptionFigures, SubscriptionPoint, WorkerFigures } from './types.js';

const FAILING_SHARE = 0.1;
const TREND_WINDOW_MS = seconds(30);
const MIN_GROWTH = 100;
const LONG_RUN_MS = minutes(5);

export interface StatusFacts {
  readonly worker: WorkerFigures | undefined;
  readonly subscription: SubscriptionFigures | undefined;
  readonly history: readonly SubscriptionPoint[];
  readonly lastFailure: string | undefined;
  /** The failure of one blocked key. */
  readonly blockedBy: string | undefined;
}

type Condition = Omit<HandlerStatus, 'scope'> | undefined;

export function handlerStatus(facts: StatusFacts): HandlerStatus {
  const { worker, subscription } = facts;
  const local = worker && (stopped(worker, facts) ?? failingCondition(worker, facts));
  const shared = subscription && sharedCondition(subscription, facts);
  if (local !== undefined && (local.level === 'error' || shared?.level !== 'error'))
    return { ...local, scope: 'worker' };
  if (shared !== undefined) return { ...shared, scope: 'subscription' };
  if (worker !== undefined) return { level: 'ok', label: 'Running', cause: worker.health.reason, scope: 'worker' };
  return subscription?.consumers === undefined
    ? { level: 'unknown', label: 'Unknown', scope: 'subscription' }
    : { level: 'ok', label: 'Connected', scope: 'subscription' };
}

function stopped({ health }: WorkerFigures, { lastFailure, blockedBy }: StatusFacts): Condition {
  const { state, reason, pausedBy, dependenciesDown, blocked, fullKey } = health;
  if (state === 'draining') return { level: 'warning', label: 'Draining', cause: 'The worker is shutting down.' };
  if (dependenciesDown.length > 0) {
    const cause = withError(`Waiting for ${dependenciesDown.join(', ')} to recover.`, lastFailure);
    return { level: 'error', label: 'Dependency down', cause };
  }
  if (pausedBy.includes('broad-failure')) {
    const cause = withError('The handler is paused because most messages fail.', lastFailure);
    return { level: 'error', label: 'Circuit open', cause };
  }
  if (blocked > 0)
    return {
      level: 'error',
      label: 'Blocked',
      cause: withError(blockedText(health, blockedBy !== undefined), blockedBy ?? lastFailure),
    };
  if (state === 'degraded')
    return { level: 'error', label: 'Stalled', cause: fullKey === undefined ? reason : `${reason}: ${fullKey}` };
  // The other pauses are backpressure. They make the handler degraded if they last.
  if (pausedBy.includes('operator'))
    return { level: 'warning', label: 'Paused', cause: 'An operator paused the handler in this worker.' };
  return undefined;
}

function blockedText({ blocked, pausedBy }: WorkerFigures['health'], hasKeys: boolean): string {
  const sentences = [`${countOf(blocked, 'message needs', 'messages need')} manual intervention.`];
  if (!hasKeys) sentences.push('Fix the cause, then restart the worker.');
  if (pausedBy.length > 0) sentences.push(`The whole handler is paused (${pausedBy.join(', ')}).`);
  return sentences.join(' ');
}

function failingCondition({ health, lastMinute }: WorkerFigures, { lastFailure }: StatusFacts): Condition {
  const failures = lastMinute.retried + lastMinute.failed;
  const runs = failures + lastMinute.succeeded + lastMinute.skipped + lastMinute.deferred;
  if (failures > 0 && failures >= FAILING_SHARE * runs) {
    const cause = `${failures.toLocaleString('en-US')} of ${countOf(runs, 'run')} failed in the last minute.`;
    return { level: 'warning', label: 'Failing', cause: withError(cause, lastFailure) };
  }
  const { oldestRunMs = 0 } = health;
  if (oldestRunMs < LONG_RUN_MS) return undefined;
  const age = durationText(oldestRunMs - (oldestRunMs % minutes(1)));
  return { level: 'warning', label: 'Slow', cause: `A run started ${age} ago. Set "timeoutMs" to limit runs.` };
}

function sharedCondition(subscription: SubscriptionFigures, { worker, history }: StatusFacts): Condition {
  const { isMissing, isBlocked, consumers, delayed = 0 } = subscription;
  if (isBlocked === true || consumers?.some((each) => each.isBlocked) === true) {
    const cause = 'The broker withholds messages, because too many are unacknowledged.';
    return { level: 'error', label: 'Unacked limit', cause };
  }
  // A worker reports its own stalls, with their causes.
  if (worker !== undefined) return fallingBehind(history);
  if (isMissing === true) {
    const cause = 'The subscription does not exist. Start a worker, or check the namespace and PULSAR_ADMIN_URL.';
    return { level: 'error', label: 'Not subscribed', cause };
  }
  if (consumers?.length !== 0) return noProgress(history, delayed) ?? fallingBehind(history);
  return { level: 'error', label: 'No consumers', cause: 'No worker is connected to the subscription.' };
}

function noProgress(history: readonly SubscriptionPoint[], delayed: number): Condition {
  const { atMs: endMs = 0, backlog: last = 0 } = history.at(-1) ?? {};
  const from = history.findLastIndex(({ atMs }) => endMs - atMs >= TREND_WINDOW_MS);
  const isStuck = ({ backlog = 0, deliveredPerSecond }: SubscriptionPoint): boolean =>
    deliveredPerSecond === 0 && backlog > delayed && backlog <= last;
  if (from < 0 || !history.slice(from).every(isStuck)) return undefined;
  const cause =
    'The backlog is not shrinking, and nothing is being delivered. The workers may be paused, blocked or waiting to retry; check their logs.';
  return { level: 'warning', label: 'No progress', cause };
}

/** Both halves of the window must show growth, so that a single burst does not count. */
function fallingBehind(history: readonly SubscriptionPoint[]): Condition {
  const endMs = history.at(-1)?.atMs ?? 0;
  const [first, middle, last] = [1, 0.5, 0].map(
    (share) =>
      history.findLast(({ atMs }) => endMs - atMs >= share * TREND_WINDOW_MS && endMs - atMs <= minutes(2))?.backlog,
  );
  if (first === undefined || middle === undefined || last === undefined) return undefined;
  if (Math.min(middle - first, last - middle) < MIN_GROWTH / 2) return undefined;
  const cause = `Messages arrive faster than they are acknowledged. The backlog has grown to ${countOf(last, 'entry', 'entries')}.`;
  return { level: 'warning', label: 'Falling behind', cause };
}

function withError(text: string, error: string | undefined): string {
  return error === undefined ? text : `${text} Error: ${error}`;
}

export function countOf(count: number, one: string, many = `${one}s`): string {
  return `${count.toLocaleString('en-US')} ${count === 1 ? one : many}`;
}
