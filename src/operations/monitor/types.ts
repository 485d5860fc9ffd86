// The results of `Monitor`. They contain only JSON values, and their texts are redacted.
import type { SubscriptionType } from '../../core/message/subscription-spec.js';
import type { SubscriptionHealth } from '../../ports/runtime-view.js';
import type { HandlerExplanation } from '../../runtime/explain/explanation-types.js';
import type { CountedOutcome, OutcomeCounts } from '../../runtime/hooks/run-meter.js';

export interface Latency {
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

/** The activity of a handler in this worker, during the interval that ends at `atMs`. */
export interface ActivityPoint {
  readonly atMs: number;
  readonly perSecond: OutcomeCounts;
  /** Undefined if no run ended. */
  readonly latency: Latency | undefined;
}

export interface WorkerFigures {
  readonly health: SubscriptionHealth;
  readonly waitingRetries: number;
  /** Since the worker started. */
  readonly totals: OutcomeCounts;
  readonly lastMinute: OutcomeCounts;
  /** Over the last 10 to 15 seconds. */
  readonly perSecond: OutcomeCounts;
  /** Over the last 5 to 10 seconds. */
  readonly latency: Latency | undefined;
}

export interface ConsumerFigures {
  readonly name: string;
  readonly unacked: number;
  /** The number of topics or partitions to which the consumer is connected. */
  readonly partitions: number;
  readonly isBlocked: boolean;
}

/** Covers all workers. A figure is undefined if the broker did not report it. */
export interface SubscriptionPoint {
  readonly atMs: number;
  /** Unacknowledged entries on the source topics. A producer batch is one entry. */
  readonly backlog: number | undefined;
  readonly publishedPerSecond?: number | undefined;
  readonly deliveredPerSecond?: number | undefined;
}

export interface SubscriptionFigures extends SubscriptionPoint {
  readonly retryBacklog: number | undefined;
  /** The part of the backlog whose delivery time has not come. */
  readonly delayed?: number | undefined;
  readonly consumers?: readonly ConsumerFigures[] | undefined;
  /** Whether a source topic lacks the subscription. */
  readonly isMissing?: boolean | undefined;
  /** Whether the broker stopped delivery because too many messages are unacknowledged. */
  readonly isBlocked?: boolean | undefined;
}

export interface DeadLetterCount {
  readonly topic: string;
  readonly subscription: string;
  /** The handlers that share the topic and its subscription. */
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

export interface HandlerStatus {
  readonly level: 'error' | 'warning' | 'ok' | 'unknown';
  readonly label: string;
  readonly cause?: string | undefined;
  readonly scope: 'worker' | 'subscription';
}

export interface HandlerSummary {
  readonly name: string;
  readonly subscriptionName: string;
  readonly type: SubscriptionType;
  /** Set if the workflow engine created the handler, for the workflow's event topic or for a trigger. */
  readonly workflow: { readonly name: string; readonly role: 'events' | 'trigger' } | undefined;
  /** Full topic names, or the pattern. */
  readonly sources: readonly string[];
  /** The topics in `publishes`, or else those to which the handler has published in this worker. */
  readonly outputs: readonly string[];
  readonly hasRetries: boolean;
  readonly retryTopics: readonly string[];
  readonly deadLetterTopics: readonly string[];
  /** Includes the letters of other handlers that share a dead letter topic. */
  readonly deadLetters: number | undefined;
  readonly status: HandlerStatus;
  /** Undefined if the handler does not run in this process. */
  readonly worker: WorkerFigures | undefined;
  readonly subscription: SubscriptionFigures | undefined;
}

export interface AttentionItem {
  /** Stable while the problem lasts. */
  readonly id: string;
  readonly level: 'error' | 'warning';
  readonly title: string;
  readonly cause: string;
  readonly scope: 'worker' | 'subscription' | 'application';
  readonly target?:
    | { readonly view: 'handler'; readonly handler: string }
    | { readonly view: 'dead-letters'; readonly handler: string | undefined }
    | { readonly view: 'workflows'; readonly workflow: string; readonly status: string };
}

/** Which figures this process can provide. */
export interface Coverage {
  readonly hasWorker: boolean;
  readonly brokerStats: 'available' | 'no-admin-url' | 'unsupported';
}

export interface Overview extends Coverage {
  /** Errors first. */
  readonly attention: readonly AttentionItem[];
  /** Whether the first answer of the broker or the workflow store is still outstanding. */
  readonly isLoading: boolean;
  readonly handlers: readonly HandlerSummary[];
  /** By full topic name, for source topics. */
  readonly publishedPerSecond: Readonly<Record<string, number | undefined>>;
}

export interface MessageReference {
  /** Full name, with its partition. */
  readonly topic: string;
  readonly messageId: string;
}

export interface RecentFailure extends MessageReference {
  readonly atMs: number;
  readonly key: string | undefined;
  readonly attempt: number;
  readonly outcome: CountedOutcome;
  readonly reason: string;
}

export interface BlockedKeyRow extends MessageReference {
  readonly key: string;
  readonly reason: string;
  readonly waiting: number;
  readonly stillRunning: boolean;
}

export interface WaitingRetryRow extends MessageReference {
  readonly dueInMs: number;
  readonly failures: number;
}

/** The first rows of a list. */
export interface Excerpt<Row> {
  readonly total: number;
  readonly rows: readonly Row[];
}

export interface HandlerDetail extends HandlerSummary, Coverage {
  readonly atMs: number;
  readonly policy: HandlerExplanation;
  /** Why the broker's figures are missing, if a request failed. */
  readonly brokerError: string | undefined;
  readonly activity: readonly ActivityPoint[];
  /** Has gaps, because the broker is asked only on request. */
  readonly subscriptionHistory: readonly SubscriptionPoint[];
  /** Newest first. */
  readonly recentFailures: readonly RecentFailure[];
  /** Earliest first. */
  readonly waitingRetries: Excerpt<WaitingRetryRow>;
  readonly blockedKeys: Excerpt<BlockedKeyRow>;
}
