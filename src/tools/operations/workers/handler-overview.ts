// Reduces the workers' reports and the broker's figures to the state and the counts of one handler.
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import { redactAndTruncate } from '../../../handlers/status/display-text.js';
import { reportedBacklogHistory } from '../monitor/backlog-trend.js';
import { sumIfAllDefined } from '../monitor/broker-stats-poll.js';
import type { ReadResult } from '../monitor/cached-read.js';
import type { RemoteReadings } from '../monitor/remote-readings.js';
import { groupReportsByHandler } from '../monitor/worker-rows.js';
import type { HandlerRow } from './status-summary.js';
import type { HandlerOverview } from './types.js';
import type { KnownWorker } from './worker-status-watcher.js';

interface HandlerFacts extends RemoteReadings {
  readonly row: HandlerRow;
  readonly plan: HandlerPlan | undefined;
  /** The workers of this handler, including missing ones. */
  readonly workers: readonly KnownWorker[];
  readonly retryLetters: ReadResult<number>;
}

/** A count, or the reason why it is unknown. */
type Count = number | string;

export function buildHandlerOverview(facts: HandlerFacts): HandlerOverview {
  const { row, plan } = facts;
  const whyUnknown: Record<string, string> = {};
  const valueOf = (name: keyof HandlerOverview['whyUnknown'], count: Count): number | undefined => {
    if (typeof count === 'number') return count;
    whyUnknown[name] = redactAndTruncate(count, plan === undefined ? [] : [plan]);
    return undefined;
  };
  return {
    handler: row.handler,
    subscription: row.subscription,
    state: stateOf(row),
    reason: row.pause === undefined ? row.status.cause : row.pause.reason,
    waiting: valueOf('waiting', countWaiting(facts)),
    running: valueOf('running', countRunning(facts)),
    dead: valueOf('dead', countDead(facts)),
    whyUnknown,
    blockedKeys: row.blockedKeys.rows.map(({ key, messageId, reason }) => ({ key, messageId, reason })),
  };
}

function stateOf({ pause, figures, status }: HandlerRow): HandlerOverview['state'] {
  if (pause !== undefined) return 'paused';
  if (figures === undefined) return 'offline';
  const { state } = figures.health;
  // A busy worker also pauses while its buffers are full.
  return state === 'degraded' || (state === 'paused' && status.level !== 'ok') ? 'degraded' : 'running';
}

function countSourceBacklog({ row, plan, workers, subscriptions, brokerError }: HandlerFacts): Count {
  const reports = groupReportsByHandler(workers)(row);
  if ((plan ?? reports[0])?.isBroadcast === true) return 'the workers of a broadcast share no backlog';
  const subscription = plan && subscriptions.get(plan.name);
  const backlog = reportedBacklogHistory(reports, subscription?.backlog).at(-1)?.backlog;
  if (backlog !== undefined) return backlog;
  if (subscription !== undefined) return 'the subscription does not exist yet';
  return (
    brokerError ??
    'no worker has reported the backlog; to ask the broker, set PULSAR_ADMIN_URL ("adminUrl") and pass the config'
  );
}

function countWaiting(facts: HandlerFacts): Count {
  const { row, plan, workers, subscriptions, retryLetters } = facts;
  const backlog = countSourceBacklog(facts);
  if (typeof backlog === 'string') return backlog;
  const retries = retryLetters.value ?? (plan && subscriptions.get(plan.name)?.retryBacklog);
  if (retries === undefined) return `the retry topic could not be counted: ${retryLetters.error}`;
  const entries = backlog + retries;
  const reports = groupReportsByHandler(workers)(row);
  const running = reports.reduce((sum, { runningEntries }) => sum + runningEntries, 0);
  // Runs may have ended since the report.
  return Math.max(0, entries - running);
}

function countRunning({ row: { figures }, plan, workers, subscriptions }: HandlerFacts): Count {
  const consumers = plan && subscriptions.get(plan.name)?.consumers;
  if (consumers === undefined && figures === undefined) return 'no worker reports this handler';
  // Only the broker knows whether a silent worker is still connected.
  if ((consumers ?? workers).length > (figures?.workers ?? 0)) return 'a worker does not report its status';
  return figures?.health.running ?? 0;
}

function countDead({ plan, deadLetters }: HandlerFacts): Count {
  if (plan === undefined) return "dead letters are counted only with the application's config";
  const queues = deadLetters.value?.filter(({ handlers }) => handlers.includes(plan.name));
  return (
    (queues && sumIfAllDefined(queues.map(({ count }) => count))) ??
    deadLetters.error ??
    'the dead letter topic is in use, or could not be read in time; try again, or use DeadLetters.groups()'
  );
}
