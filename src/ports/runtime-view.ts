// The runtime state and controls available to plugins and telemetry.
import type { HandlerDefinition } from '../core/handler/handler-definition.js';
import type { DeadLetterCause } from '../core/outcome/failure-report.js';
import type { MessageKey } from '../core/message/message.js';
import type { SubscriptionSpec } from '../core/message/subscription-spec.js';
import type { Clock } from './clock.js';
import type { Logger } from './logger.js';
import type { Stall } from './transport.js';

/**
 * Why a subscription is paused.
 * - `operator`: it was paused explicitly.
 * - `outage`: a dependency is down, or outgoing messages cannot be published.
 * - `held-full`: the limit on waiting deliveries is reached.
 * - `lane-full`: one key's queue is full.
 * - `abandoned-runs`: more than `concurrency` timed-out runs are still running.
 * - `broad-failure`: the circuit breaker (`deliveryPause`) is open.
 */
export type PauseReason = 'operator' | 'outage' | 'held-full' | 'lane-full' | 'abandoned-runs' | 'broad-failure';

/** The state of a handler's circuit breaker (`deliveryPause`). */
export interface DeliveryPauseHealth {
  /** `closed`: normal delivery. `open`: paused. `half-open`: trial messages only. */
  readonly state: 'closed' | 'open' | 'half-open';
  /** How often it has opened since the start. */
  readonly opened: number;
  /** Length of the current pause, or of the last one when half-open. 0 when closed. */
  readonly delayMs: number;
}

/** A key (or partition, with `ordering: 'partition'`) whose failed message needs manual intervention. */
export interface BlockedKey {
  /** The message's ordering key, else its key. With `ordering: 'partition'`, the full name of the partition. */
  readonly key: MessageKey;
  /** Full name, with its partition. */
  readonly topic: string;
  readonly messageId: string;
  readonly cause: DeadLetterCause;
  readonly reason: string;
  /** True if the key waits for a timed-out handler that is still running. `cause` does not apply then. */
  readonly stillRunning?: boolean | undefined;
  /** Messages queued in this process behind the failed message. */
  readonly waiting: number;
}

export interface SubscriptionHealth {
  readonly handler: string;
  readonly subscription: string;
  /** Full topic names. For a pattern, the currently connected topics. */
  readonly topics: readonly string[];
  /** `degraded`: it is stalled or needs manual intervention; see `reason` and `pausedBy`. */
  readonly state: 'running' | 'paused' | 'degraded' | 'draining';
  /** Why the subscription is `degraded`, or why a healthy subscription receives no more messages. Redacted. */
  readonly reason: string | undefined;
  /** A risk to the subscription's messages that does not stop it, with a remedy. */
  readonly warning?: string | undefined;
  readonly pausedBy: readonly PauseReason[];
  /**
   * The handler's dependencies that any subscription has reported as down, and `output topic` while publishing is
   * stalled.
   */
  readonly dependenciesDown: readonly string[];
  /** Deliveries that occupy a concurrency slot. */
  readonly running: number;
  /** Finished deliveries that wait for broker receipts without a slot. */
  readonly pendingSettlements?: number | undefined;
  /** Age of the oldest run in progress, in milliseconds. Undefined if there is none. */
  readonly oldestRunMs: number | undefined;
  /**
   * The longest time that a queued or running message has waited since it could have run, in milliseconds. Delays and
   * backoffs do not count. Undefined if there is no such message.
   */
  readonly oldestWaitMs?: number | undefined;
  /** When the last run started, epoch milliseconds; undefined before the first. */
  readonly lastDeliveryMs: number | undefined;
  /** Unacknowledged entries waiting for a delayed redelivery. */
  readonly held: number;
  /** Milliseconds since the longest-failing message first failed in this process. Undefined if there is none. */
  readonly oldestFailureMs: number | undefined;
  /** Deliveries that wait in memory for a retry or their delivery time, including blocked ones. */
  readonly kept: number;
  /**
   * Failed deliveries that need manual intervention (`deadLetter: 'block'`, `onDeadLetter: 'block-key'`), and keys that
   * wait for a timed-out handler.
   */
  readonly blocked: number;
  /** Keys with messages waiting behind one that is not settled, with `ordering`. */
  readonly waitingKeys: number;
  /** The key whose full queue is pausing the whole subscription, if any. */
  readonly fullKey: string | undefined;
  /** Deliveries waiting because their `fairness` quota is used up. */
  readonly throttled: number;
  /** Undefined without the option `deliveryPause`. */
  readonly deliveryPause: DeliveryPauseHealth | undefined;
  /** The subscription's unacknowledged entries across all workers, if the transport reports them. */
  readonly backlog: number | undefined;
}

/** The state of a runtime's outbox relay. */
export interface OutboxHealth {
  /** The store's name. */
  readonly store: string;
  /** `standby`: another process relays it. `failing`: the store or the broker cannot be used now. */
  readonly role: 'leading' | 'standby' | 'failing';
  /** Why it is `failing`, or why publishing fails at present. Redacted. */
  readonly reason: string | undefined;
  /** Messages published by this process since its start. */
  readonly relayed: number;
  /** Messages in this process that are not published yet. */
  readonly claimed: number;
  /** Messages waiting to be published, capped at 100,000. Updated every second; 0 on a standby. */
  readonly waiting: number;
  /** Rejected messages that need manual intervention. 0 on a standby. */
  readonly refused: number;
  /**
   * Age of the oldest waiting message, in milliseconds. Updated every second. Undefined if there is none or this
   * process is a standby.
   */
  readonly oldestMs: number | undefined;
}

/** The state of a table in this process. */
export interface TableHealth {
  /** Full name. */
  readonly topic: string;
  /** `stale`: it has stopped following its topic. Reads return the last known values, and its handlers wait. */
  readonly state: 'loading' | 'current' | 'stale';
  /** Keys with a valid value. */
  readonly keys: number;
  /** Keys whose latest value cannot be decoded or validated. */
  readonly invalidKeys: number;
  /** The estimated size, which `maxBytes` limits. */
  readonly bytes: number;
  /** The table's memory limit. */
  readonly maxBytes: number;
  /** For how many milliseconds the table has been behind its topic. 0 while it keeps up. */
  readonly lagMs: number;
}

/** A condition that has stopped progress for at least 5 seconds. */
export interface StallHealth extends Omit<Stall, 'kind' | 'error'> {
  /**
   * A kind of `Stall`, or one that only the runtime detects.
   * - `paused`: a subscription is paused for any reason except `operator`, or the work that `subkind` names waits.
   * - `slow-call`: a call to the transport or a store has not returned for 8 seconds.
   */
  readonly kind: Stall['kind'] | 'paused' | 'slow-call';
  /**
   * Set for a `paused` stall that is not about a subscription. Logs and metrics show it as the kind. Later versions may
   * add values.
   * - `missing-release`: a workflow has waited a minute for a worker with its version, patch or journal format.
   * - `workflow`: a step hangs or keeps failing, a stopped run waits long for a child, a schedule has
   *   missed ticks, or the queue of a limit is long.
   * - `table`: a table lags, is reloading or has reached its memory limit.
   * - `stranded-retries`: retries wait in an old retry topic that this worker cannot read.
   */
  readonly subkind?: 'missing-release' | 'workflow' | 'table' | 'stranded-retries' | undefined;
  /** Name of the affected handler, if known. */
  readonly handler?: string | undefined;
  /** The most recent cause, redacted. */
  readonly reason: string;
  /** Milliseconds since the condition was detected. */
  readonly durationMs: number;
}

export interface RuntimeView {
  readonly clock: Clock;
  readonly logger: Logger;
  /** The transport's name. */
  readonly transport: string;
  health(): readonly SubscriptionHealth[];
  /** Undefined without the option `outbox`. */
  outboxHealth(): OutboxHealth | undefined;
  tableHealth(): readonly TableHealth[];
  /** The conditions that currently stop progress, oldest first. */
  stalls(): readonly StallHealth[];
  /** True until the handlers have started, and while workflows are starting. */
  isStarting(): boolean;
}

/** A handler, as plugins see it. A handler with `when` is listed once for each route, with the same name. */
export interface HandlerInfo extends Pick<HandlerDefinition, 'name' | 'declaredBy'> {
  readonly isBatch: boolean;
}

/** Passed to a plugin's `onStart`. */
export interface RuntimeControl extends RuntimeView {
  /** The handlers that have started, and those that `only` leaves to other processes. */
  handlers(): readonly HandlerInfo[];
  /** See `Runtime.drain`. Do not await it inside a hook, because it waits for the hook. */
  drain(): Promise<unknown>;
  /** See `Runtime.close`. Also ends a graceful shutdown that is in progress. */
  close(): Promise<unknown>;
}

/** What the runtime also tells its built-in plugins. */
export interface BuiltInPluginControl extends RuntimeControl {
  /** Applies the `redact` option of one handler, or else of all, as status reports do. */
  redact?(text: string, handler?: string): string;
  /** The subscriptions of the handlers that `plugin` wraps. */
  subscriptionsUnder?(plugin: object): readonly { readonly name: string; readonly spec: SubscriptionSpec }[];
}
