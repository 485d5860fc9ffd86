// The status that a worker reports about itself. It contains only JSON values, and its texts are redacted.
import type { ReportedStall } from '../../ports/affected-workflows.js';
import type { OutboxHealth, SubscriptionHealth, TableHealth } from '../../ports/runtime-view.js';
import type { EventType } from '../../core/handler/routing.js';
import type { TriggerSignal } from '../../core/handler/trigger-traits.js';
import type { CountedOutcome, OutcomeCounts } from '../hooks/outcome-counter.js';
import type { FullBuffer } from '../schedule/full-buffer.js';
import type { CountedReason } from './frequent-reasons.js';

export interface LatencySummary {
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

/** Unlike percentiles, the histograms of several workers can be added up. */
export interface LatencyBuckets {
  readonly maxMs: number;
  /** Bucket indexes, each followed by its count. A flat list parses several times faster than pairs. */
  readonly counts: readonly number[];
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
  /** Empty after an hour, unless the message still waits for a retry. */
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
export interface TruncatedList<Row> {
  readonly total: number;
  readonly rows: readonly Row[];
}

/** Applications can share a namespace, so the name alone does not identify a handler. Compare with `isSameHandler`. */
export interface HandlerIdentity {
  readonly handler: string;
  readonly subscription: string;
  /** The first source topics without their partitions, or the pattern. A pause from release 1.0 has none. */
  readonly sources?: readonly string[] | undefined;
}

export type ReportedHealth = Pick<
  SubscriptionHealth,
  'state' | 'reason' | 'warning' | 'pausedBy' | 'dependenciesDown' | 'running' | 'blocked' | 'fullKey' | 'oldestRunMs'
> & {
  /** 0 if nothing waits. */
  readonly oldestWaitMs: number;
};

export interface ReportedRouting {
  readonly types: readonly EventType[];
  readonly skipsUnmatched: boolean;
}

/** The unacknowledged entries on a handler's source topics, across all workers. */
export interface BacklogPoint {
  /** Relative to the report, so that the worker's clock does not matter. */
  readonly ageMs: number;
  readonly entries: number;
}

export interface HandlerReport extends HandlerIdentity {
  readonly consumerName: string;
  /** The scope of `idempotent` or `effects`, or empty without them. Unknown in a report of release 1.1. */
  readonly idempotencyScope?: string | undefined;
  /** For the handler of a workflow's triggers. @internal */
  readonly signals?: readonly TriggerSignal[] | undefined;
  /** Unknown in a report of release 1.1. @internal */
  readonly subscriptionType?: string | undefined;
  /** True for a broadcast, whose `subscription` does not exist on the broker. Otherwise omitted. */
  readonly isBroadcast?: boolean | undefined;
  /** Omitted if the handler has no routes. @internal */
  readonly routing?: ReportedRouting | undefined;
  readonly health: ReportedHealth;
  /** Up to a minute, oldest first. Omitted for a broadcast. @internal */
  readonly backlogs?: readonly BacklogPoint[] | undefined;
  /** The entries of the backlog whose unacknowledged messages are all running. @internal */
  readonly runningEntries: number;
  /** Omitted unless a full buffer pauses the handler. @internal */
  readonly fullBuffer?: FullBuffer | undefined;
  /** Since the worker started. */
  readonly totals: OutcomeCounts;
  readonly lastMinute: OutcomeCounts;
  /** Over the last 10 to 15 seconds. */
  readonly perSecond: OutcomeCounts;
  /** Over the last 5 to 10 seconds. */
  readonly latency: LatencyBuckets;
  /** The topics to which the handler has published, without reply topics. */
  readonly outputs: readonly string[];
  /** The reason of the latest permanent failure, for an hour. */
  readonly finalFailure: string | undefined;
  /** The most common reason of the last minute. A worker of 2.0.0 does not report it. */
  readonly commonFailure?: CountedReason | undefined;
  /** The same for the permanent failures of the last hour. */
  readonly commonFinalFailure?: CountedReason | undefined;
  /** Newest first. */
  readonly recentFailures: readonly RecentFailure[];
  /** Earliest first. */
  readonly waitingRetries: TruncatedList<WaitingRetryRow>;
  readonly blockedKeys: TruncatedList<BlockedKeyRow>;
}

/** Confirms that a worker has carried out a command. */
export interface CommandConfirmation {
  readonly commandId: string;
  /** The number of keys that a `release` or `skip` unblocked, or of retries that are now due. */
  readonly unblocked: number;
}

export type ReportedOutbox = Pick<OutboxHealth, 'role' | 'reason' | 'waiting' | 'refused' | 'oldestMs'>;

export interface WorkerReport {
  /** Unique for each start of a runtime. */
  readonly id: string;
  readonly host: string;
  readonly processId: number;
  /** The version of the application. */
  readonly version: string | undefined;
  readonly pulseworkVersion: string;
  readonly startedMs: number;
  /** `stopped` is the last report of a graceful shutdown. */
  readonly state: 'running' | 'draining' | 'stopped';
  /** Why the worker does not receive commands. */
  readonly controlError: string | undefined;
  readonly handlers: readonly HandlerReport[];
  readonly stalls: readonly ReportedStall[];
  readonly outbox: ReportedOutbox | undefined;
  /** Omitted if the worker has none. */
  readonly tables?: readonly TableHealth[] | undefined;
  readonly confirmations: readonly CommandConfirmation[];
}

/** The blocked keys that a command applies to. */
export type BlockedKeySelection =
  | { readonly message: MessageReference }
  | { readonly key: string }
  | { readonly all: true };

export type CommandAction =
  | { readonly action: 'pause'; readonly reason: string | undefined }
  | { readonly action: 'resume' }
  /** Without `messageId`, applies to every retry that waits in a worker. */
  | { readonly action: 'retry-now'; readonly messageId: string | undefined }
  | { readonly action: 'release' | 'skip'; readonly keys: BlockedKeySelection };

export type OperatorCommand = HandlerIdentity & CommandAction & { readonly id: string; readonly atMs: number };
