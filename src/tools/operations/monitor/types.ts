// The results of `Monitor`. They contain only JSON values, and their texts are redacted.
import type { SubscriptionType } from '../../../core/message/subscription-spec.js';
import type { TableHealth } from '../../../ports/runtime-view.js';
import type { HandlerExplanation } from '../../../handlers/explain/explanation-types.js';
import type { OutcomeCounts } from '../../../handlers/hooks/outcome-counter.js';
import type { ActivityPoint } from '../../../handlers/status/handler-activity.js';
import type { AllWorkersPause } from '../../../handlers/status/pause-state.js';
import type {
  BlockedKeyRow,
  TruncatedList,
  LatencySummary,
  RecentFailure,
  ReportedHealth,
  WaitingRetryRow,
  WorkerReport,
} from '../../../handlers/status/report-types.js';
import type { FullBuffer } from '../../../handlers/schedule/full-buffer.js';

/** `workers` stands for all workers, and needs the `status` option. `worker` is the one in this process. */
export type WorkerScope = 'worker' | 'workers';

/** `worker` is the worker's id, which is set if the scope is `workers`. */
export type WithWorkerId<T> = T & { readonly worker?: string | undefined };

/** The sums over the workers in scope. */
export interface WorkerFigures {
  readonly workers: number;
  readonly health: ReportedHealth;
  readonly waitingRetries: number;
  readonly blockedKeys: number;
  /** Set while a full buffer keeps a worker from fetching messages. */
  readonly fullBuffer?: FullBuffer | undefined;
  /** Since each worker started. */
  readonly totals: OutcomeCounts;
  readonly lastMinute: OutcomeCounts;
  /** Over the last 10 to 15 seconds. */
  readonly perSecond: OutcomeCounts;
  /** Over the last 5 to 10 seconds. */
  readonly latency: LatencySummary | undefined;
}

export interface WorkerRow extends Pick<
  WorkerReport,
  'id' | 'host' | 'processId' | 'version' | 'pulseworkVersion' | 'startedMs'
> {
  readonly state: WorkerReport['state'] | 'missing';
  readonly reportedMs: number;
  /** The worker's first stall or other problem. */
  readonly problem: string | undefined;
  readonly handlers: number;
  /** Of all its handlers. Undefined while the worker is missing. */
  readonly perSecond: OutcomeCounts | undefined;
}

export interface WorkerList {
  readonly workerScope: WorkerScope;
  readonly isLoading: boolean;
  /** Why the list is incomplete or outdated. */
  readonly error: string | undefined;
  readonly workers: readonly WorkerRow[];
}

export interface ConsumerFigures {
  readonly name: string;
  readonly unacked: number;
  /** The number of topics or partitions to which the consumer is connected. */
  readonly partitions: number;
  readonly isBlocked: boolean;
}

/** Covers all workers. A figure is undefined if the broker did not report it. */
export interface SubscriptionSample {
  readonly atMs: number;
  /** Unacknowledged entries on the source topics. A producer batch is one entry. */
  readonly backlog: number | undefined;
  readonly publishedPerSecond?: number | undefined;
  readonly deliveredPerSecond?: number | undefined;
  /** The messages that the workers move to the retry topic. */
  readonly retriedPerSecond?: number | undefined;
  /** Changes with every acknowledgement. */
  readonly ackMarker?: number | undefined;
}

export interface SubscriptionFigures extends SubscriptionSample {
  readonly retryBacklog: number | undefined;
  /** The part of the backlog whose delivery time has not come. */
  readonly delayed?: number | undefined;
  readonly consumers?: readonly ConsumerFigures[] | undefined;
  /** Whether a source topic lacks the subscription. */
  readonly isMissing?: boolean | undefined;
  /** Whether the broker stopped delivery because too many messages are unacknowledged. */
  readonly isBlocked?: boolean | undefined;
  /** Whether a scalable topic has no permanent record of the subscription. */
  readonly isUnregistered?: boolean | undefined;
}

export interface DeadLetterCount {
  readonly topic: string;
  readonly subscription: string;
  /** The handlers whose letters are counted. Empty if they are not known. */
  readonly handlers: readonly string[];
  readonly count: number | undefined;
}

export interface WorkflowProblem {
  readonly workflow: string;
  readonly status: string;
  readonly count: number;
  /** Whether there may be more than `count`. */
  readonly isCapped: boolean;
  readonly reason: string | undefined;
}

export interface WorkflowSummary {
  readonly name: string;
  /** The full names of the topics in `publishes`. */
  readonly outputs: readonly string[];
  /** The unfinished workflows by status, without zero counts. */
  readonly counts: Readonly<Record<string, number>>;
}

/** The messages of one handler, or the running workflows of one type, that wait for the same thing. */
export interface WaitRow {
  readonly kind: 'handler' | 'workflow';
  readonly name: string;
  readonly label: string;
  /** Messages wait for their `handler` or a `delay`. Workflows wait for a `worker`, a `limit` or an `event`. */
  readonly reason: 'handler' | 'delay' | 'worker' | 'limit' | 'event';
  /** Undefined if the backlog is not known. */
  readonly count: number | undefined;
  /** Set if the count may include delayed messages, which only the admin API can tell apart. */
  readonly isUpperBound?: true | undefined;
  /** The longest wait. Undefined for work that could not have run yet, or if no worker reports it. */
  readonly oldestMs?: number | undefined;
  readonly isPaused?: true | undefined;
}

export interface OutboxBacklog {
  /** Counted up to 100,000. */
  readonly waiting: number;
  readonly refused: number;
  readonly oldestAgeMs: number | undefined;
}

export interface OutboxFigures {
  /** From the database, or else as the relay last reported it. Undefined if neither is known. */
  readonly backlog: OutboxBacklog | undefined;
  /** Why the database was not asked. */
  readonly skipped: string | undefined;
  readonly readError: string | undefined;
  readonly problem: { readonly title: string; readonly cause: string } | undefined;
}

/** Each figure is the highest among the workers in scope that have the table. */
export interface TableFigures extends Omit<TableHealth, 'state'> {
  readonly workers: number;
  /** The workers whose copy is loading or out of date. */
  readonly staleWorkers: number;
}

/** Set if a problem affects only some of the reporting workers. */
export interface WorkerShare {
  readonly affected: number;
  readonly total: number;
}

/** The monitor and the dashboard compare labels, so the compiler must know them. */
type HandlerStatusLabel =
  | 'Running'
  | 'Connected'
  | 'No workers'
  | 'Unknown'
  | 'Backlog at risk'
  | 'Paused'
  | 'Draining'
  | 'Dependency down'
  | 'Circuit open'
  | 'Blocked'
  | 'Stalled'
  | 'Failing'
  | 'Slow'
  | 'Unacked limit'
  | 'Not subscribed'
  | 'No consumers'
  | 'No progress'
  | 'Falling behind';

export interface HandlerStatus {
  readonly level: 'error' | 'warning' | 'ok' | 'unknown';
  readonly label: HandlerStatusLabel;
  readonly cause?: string | undefined;
  readonly scope: WorkerScope | 'subscription';
  readonly share?: WorkerShare | undefined;
}

export interface HandlerSummary {
  readonly name: string;
  /** The name to show. It differs for a trigger. */
  readonly label: string;
  readonly subscriptionName: string;
  readonly type: SubscriptionType;
  /** True for a broadcast, and otherwise omitted. */
  readonly isBroadcast?: boolean | undefined;
  /** Set if the workflow engine created the handler, for the workflow's event topic or for a trigger. */
  readonly workflow: { readonly name: string; readonly role: 'events' | 'trigger' } | undefined;
  /** Full topic names, or the pattern. */
  readonly sources: readonly string[];
  /** The topics in `publishes`, or else those to which the handler has published. */
  readonly outputs: readonly string[];
  readonly hasRetries: boolean;
  readonly retryTopics: readonly string[];
  readonly deadLetterTopics: readonly string[];
  readonly deadLetters: number | undefined;
  readonly status: HandlerStatus;
  /** Set while the handler is paused on all workers. */
  readonly pause: AllWorkersPause | undefined;
  /** Undefined if no worker in scope runs the handler. */
  readonly worker: WorkerFigures | undefined;
  readonly subscription: SubscriptionFigures | undefined;
}

export interface AttentionItem {
  /** Stable while the problem lasts. */
  readonly id: string;
  readonly level: 'error' | 'warning';
  readonly title: string;
  readonly cause: string;
  readonly scope: WorkerScope | 'subscription' | 'application';
  readonly share?: WorkerShare | undefined;
  readonly target?:
    | { readonly view: 'workers' }
    | { readonly view: 'handler'; readonly handler: string }
    | { readonly view: 'dead-letters'; readonly handler: string | undefined }
    | { readonly view: 'workflows'; readonly workflow: string; readonly status: string; readonly isFailing?: true };
}

/** Which figures this process can provide. */
export interface StatsAvailability {
  /** Whether the figures of workers are available. */
  readonly hasWorker: boolean;
  readonly workerScope: WorkerScope;
  readonly brokerStats: 'available' | 'no-admin-url' | 'unsupported';
}

export interface Overview extends StatsAvailability {
  /** Errors first. */
  readonly attention: readonly AttentionItem[];
  /** Whether the first answer of the broker or the workflow store is still outstanding. */
  readonly isLoading: boolean;
  /** Those with a problem come first. */
  readonly handlers: readonly HandlerSummary[];
  /** Empty while the workflow store has not answered. */
  readonly workflows: readonly WorkflowSummary[];
  /** Handlers first. Omits what nothing waits for. */
  readonly waiting: readonly WaitRow[];
  /** Undefined if the application has no outbox. */
  readonly outbox: OutboxFigures | undefined;
  /** Omitted if no worker in scope has a table. */
  readonly tables?: readonly TableFigures[] | undefined;
  /** By full topic name, for source topics. */
  readonly publishedPerSecond: Readonly<Record<string, number | undefined>>;
}

export interface HandlerFailureLists {
  /** Newest first. */
  readonly recentFailures: readonly WithWorkerId<RecentFailure>[];
  /** Earliest first. */
  readonly waitingRetries: TruncatedList<WithWorkerId<WaitingRetryRow>>;
  readonly blockedKeys: TruncatedList<WithWorkerId<BlockedKeyRow>>;
}

export interface HandlerDetail extends HandlerSummary, HandlerFailureLists, StatsAvailability {
  readonly atMs: number;
  readonly fullBufferCause: string | undefined;
  readonly policy: HandlerExplanation;
  /** Why the broker's figures are missing, if a request failed. */
  readonly brokerError: string | undefined;
  readonly activity: readonly ActivityPoint[];
  /** Has gaps, because the broker is asked only on request. */
  readonly subscriptionHistory: readonly SubscriptionSample[];
}
