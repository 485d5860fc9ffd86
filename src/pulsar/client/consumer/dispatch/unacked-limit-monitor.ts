// Detects that the broker stopped delivering because too many messages are unacknowledged. Brokers do not announce this, so
// a consumer that has run out of messages asks. A busy consumer sends no requests, and one that holds no message asks
// less and less often while the backlog stays the same.
//
// Requests are kept rare: Pulsar 4.0.7 closes the whole connection if CONSUMER_STATS names a consumer that it has just
// removed, as in a seek or an unload.
import { comparePositions } from '../../../../core/client/entry-order.js';
import { TransportError } from '../../../../core/base/errors.js';
import type { EntryPosition } from '../../../../core/message/message-id.js';
import { minutes } from '../../../../core/base/options.js';
import {
  CheckScheduler,
  IDLE_CHECK_INTERVAL_MS,
  type CheckResult,
  type ScheduledCheck,
} from '../../../../core/client/check-scheduler.js';
import { unackedLimitError } from '../../../../core/client/unacked-limit.js';
import { OperationStallTracker } from '../../../../ports/operation-stall-tracker.js';
import { isAccessDenied, isSubscriptionBlocked } from '../../cluster/admin-stats.js';
import type { Connection } from '../../network/connection.js';
import type { CommandBody } from '../../protocol/commands.js';
import type { BacklogTrend } from './dispatch-nudger.js';
import { requestLastMessageId } from './last-message.js';
import type { WireContext } from '../../cluster/wire-context.js';
import { hasSegmentSuffix } from '../../../../core/message/topic-name.js';

/** Two intervals plus the runtime's grace period stay below 10 s. */
const UNACKED_LIMIT_CHECK_INTERVAL_MS = 1_500;
const IDLE_BACKOFF_FACTOR = 4;
/** How long a consumer without messages trusts the admin API's "not blocked" while the backlog stays the same. */
const ADMIN_ANSWER_LIFETIME_MS = minutes(10);
const WARNING_INTERVAL_MS = minutes(10);
/**
 * Without the admin API, a blocked subscription is suspected after this many checks in a row, with this many messages held
 * here and more than this many entries missed. By default, a broker sends up to 20 entries to each consumer in turn.
 */
const SUSPECTED_BLOCK_THRESHOLDS = { checks: 3, unacked: 10, missed: 20 } as const;
/** A suspicion counts as a stall at the scale of Pulsar's default limit. */
const LIKELY_BLOCK_THRESHOLDS = { backlog: 200_000, unacked: 1_000 } as const;
/** Averages follow about this many of the latest values. */
const MOVING_AVERAGE_SAMPLES = 32;

export interface UnackedLimitMonitorDependencies {
  readonly topic: string;
  readonly partition: number;
  readonly subscription: string;
  readonly consumerId: number;
  readonly connection: Connection;
  /** Whether the consumer wants messages and has none queued. */
  readonly isStarved: () => boolean;
  readonly isSeeking: () => boolean;
  readonly fetchStats: () => Promise<CommandBody<'CONSUMER_STATS_RESPONSE'> | undefined>;
  /** The broker has no permits left although the consumer counts some, as after a batch with damaged metadata. */
  readonly onPermitsLost: (atBroker: number) => void;
  /**
   * If set, the checks never stop. Called at each one that finds the consumer idle, with the entries it does not hold.
   * @returns whether it needs the next check soon.
   */
  readonly onIdleWithBacklog: ((undelivered: number, trend: BacklogTrend) => boolean) | undefined;
}

/** Watches one registration of a Shared or Key_Shared consumer. */
export class UnackedLimitMonitor {
  readonly #context: WireContext;
  readonly #deps: UnackedLimitMonitorDependencies;
  readonly #stall: OperationStallTracker;
  readonly #checks: ScheduledCheck;
  /** Whether the last answer showed held messages or a change, so that the next check must follow soon. */
  #isActive = false;
  #lastBacklog: number | undefined;
  #notBlockedUntilMs = -Infinity;
  /** The broker logs every refusal, so only the next registration asks again. */
  #isAdminApiRefused = false;
  /** Redeliveries continue while a subscription is blocked, so only a newer entry is progress. */
  #newestPosition: EntryPosition | undefined;
  /** The distance between the entries that arrive here: 1 for the only consumer, about 2 for one of two. */
  readonly #averageEntryIdGap: MovingAverage = new MovingAverage();
  readonly #messagesPerEntry: MovingAverage = new MovingAverage();
  #hasNewEntrySinceLastCheck = false;
  #receivedEntryCount = 0;
  /** Whether the consumer may hold enough unacknowledged messages for a check to find something. */
  #mayHoldUnacked = false;
  #isBlocked = false;
  #suspectedBlockCount = 0;
  #lastWarningMs = -Infinity;
  #closed = false;

  constructor(context: WireContext, deps: UnackedLimitMonitorDependencies) {
    this.#context = context;
    this.#deps = deps;
    const { topic, subscription } = deps;
    this.#stall = new OperationStallTracker(context.reports, { kind: 'unacked-limit', topic, subscription });
    this.#checks = CheckScheduler.of(context.options.clock).add({
      minPauseMs: UNACKED_LIMIT_CHECK_INTERVAL_MS,
      maxPauseMs: IDLE_CHECK_INTERVAL_MS,
      growth: IDLE_BACKOFF_FACTOR,
      run: (pauseMs) => this.#checkIfBlocked(pauseMs),
    });
    if (this.#isCheckNeeded()) this.#checks.wake();
  }

  get isBlocked(): boolean {
    return this.#isBlocked;
  }

  recordReceivedEntry(position: EntryPosition): void {
    this.#mayHoldUnacked = true;
    this.#receivedEntryCount += 1;
    if (this.#newestPosition === undefined || comparePositions(position, this.#newestPosition) > 0) {
      if (this.#newestPosition?.ledgerId === position.ledgerId) {
        this.#averageEntryIdGap.add(position.entryId - this.#newestPosition.entryId);
      }
      this.#newestPosition = position;
      this.#hasNewEntrySinceLastCheck = true;
    }
    this.#isActive = true;
    this.#checks.wake();
  }

  /** Records how many messages an entry contained. */
  recordEntrySize(messages: number): void {
    this.#messagesPerEntry.add(messages);
  }

  close(): void {
    this.#closed = true;
    this.#checks.close();
    this.#stall.clear();
  }

  #isCheckNeeded(): boolean {
    const canAskAdminApi = this.#context.options.adminUrl !== undefined && !this.#isAdminApiRefused;
    return this.#mayHoldUnacked || canAskAdminApi || this.#deps.onIdleWithBacklog !== undefined;
  }

  async #checkIfBlocked(pauseMs: number): Promise<CheckResult> {
    // After a pause of this process, the broker's notice of a removal may still be unread.
    await new Promise<void>((resolve) => this.#context.options.clock.nextTurn(resolve));
    const isQuiet =
      !this.#hasNewEntrySinceLastCheck && this.#isOpenAndNotSeeking() && (this.#isBlocked || this.#deps.isStarved());
    this.#hasNewEntrySinceLastCheck = false;
    if (!isQuiet) this.#suspectedBlockCount = 0;
    // A failing connection is reported elsewhere.
    const cause = isQuiet ? await this.#findBlockCause(pauseMs).catch(() => undefined) : undefined;
    if (this.#closed) return 'finished';
    this.#isBlocked = cause !== undefined;
    if (cause === undefined) this.#stall.clear();
    else this.#stall.set(cause);
    if (!this.#isCheckNeeded()) return 'finished';
    return !isQuiet || this.#isActive || this.#isBlocked ? 'active' : 'unchanged';
  }

  #isOpenAndNotSeeking(): boolean {
    return !this.#closed && !this.#deps.isSeeking();
  }

  async #findBlockCause(pauseMs: number): Promise<Error | undefined> {
    const { topic, fetchStats } = this.#deps;
    const arrivals = this.#receivedEntryCount;
    const stats = await fetchStats();
    if (stats === undefined || stats.errorCode !== undefined) return undefined;
    const { blockedConsumerOnUnackedMsgs, unackedMessages: unacked = 0, msgBacklog: backlog = 0 } = stats;
    const trend = this.#recordTrend(backlog, unacked > 0 || arrivals !== this.#receivedEntryCount, pauseMs);
    if (blockedConsumerOnUnackedMsgs === true) {
      return unackedLimitError('consumer', topic, 'maxUnackedMessagesPerConsumer');
    }
    if (arrivals === this.#receivedEntryCount) this.#applyConsumerStats(unacked, stats.availablePermits);
    return backlog === 0 ? undefined : this.#examineBacklog(backlog, unacked, trend);
  }

  #recordTrend(backlog: number, holdsMessages: boolean, pauseMs: number): BacklogTrend {
    this.#isActive = holdsMessages || backlog !== this.#lastBacklog;
    this.#lastBacklog = backlog;
    if (this.#isActive) return 'active';
    return pauseMs < IDLE_CHECK_INTERVAL_MS ? 'unchanged' : 'dormant';
  }

  async #examineBacklog(backlog: number, unacked: number, trend: BacklogTrend): Promise<Error | undefined> {
    const { topic, isStarved, onIdleWithBacklog } = this.#deps;
    const isIdle = backlog > unacked && this.#isOpenAndNotSeeking() && isStarved();
    if (isIdle && onIdleWithBacklog?.(backlog - unacked, trend) === true) this.#isActive = true;
    if (trend === 'dormant' && this.#context.options.clock.elapsedMs() < this.#notBlockedUntilMs) return undefined;
    const isBlocked = await this.#isBlockedPerAdminApi();
    if (isBlocked === undefined) return this.#inferUnackedLimitError(unacked, backlog);
    return isBlocked ? unackedLimitError('subscription', topic, 'maxUnackedMessagesPerSubscription') : undefined;
  }

  /** Uses the broker's counts. No entry arrived while they were requested. */
  #applyConsumerStats(unacked: number, permits: number | undefined): void {
    // Only another arrival can take the consumer to its own limit.
    if (unacked < SUSPECTED_BLOCK_THRESHOLDS.unacked) this.#mayHoldUnacked = false;
    if (permits !== undefined && permits <= 0 && !this.#closed && this.#deps.isStarved()) {
      this.#deps.onPermitsLost(permits);
    }
  }

  /** Undefined if the admin API is not configured or fails, and for a segment. */
  async #isBlockedPerAdminApi(): Promise<boolean | undefined> {
    const { adminUrl, clock } = this.#context.options;
    const { topic, subscription } = this.#deps;
    if (adminUrl === undefined || this.#isAdminApiRefused || this.#closed || hasSegmentSuffix(topic)) return undefined;
    try {
      const isBlocked = await isSubscriptionBlocked(this.#context, { adminUrl, topic, subscription });
      this.#notBlockedUntilMs = isBlocked ? -Infinity : clock.elapsedMs() + ADMIN_ANSWER_LIFETIME_MS;
      return isBlocked;
    } catch (error) {
      this.#isAdminApiRefused = isAccessDenied(error);
      const reason = this.#context.reports.messageOf(error);
      this.#warn(`cannot read topic statistics; check "adminUrl" and the role's permissions: ${reason}`);
      return undefined;
    }
  }

  /** Over the binary protocol, a blocked subscription looks like one whose newer messages are delayed or held elsewhere. */
  async #inferUnackedLimitError(unacked: number, backlog: number): Promise<Error | undefined> {
    const newer = unacked >= SUSPECTED_BLOCK_THRESHOLDS.unacked ? await this.#countEntriesAfterLastReceived() : 0;
    const isSuspect = newer > 0 && this.#suggestsUnackedLimit(unacked, backlog, newer);
    this.#suspectedBlockCount = isSuspect ? this.#suspectedBlockCount + 1 : 0;
    if (!isSuspect) return undefined;
    const text = `no new messages arrive from ${this.#deps.topic} although its backlog is ${backlog} entries and this consumer holds ${unacked} unacknowledged messages; the subscription may have reached maxUnackedMessagesPerSubscription (set "adminUrl" for an exact check)`;
    if (backlog >= LIKELY_BLOCK_THRESHOLDS.backlog && unacked >= LIKELY_BLOCK_THRESHOLDS.unacked) {
      return new TransportError('BROKER_ERROR', text, { retriable: true });
    }
    if (this.#suspectedBlockCount >= SUSPECTED_BLOCK_THRESHOLDS.checks) this.#warn(text);
    return undefined;
  }

  /** The backlog may have reached the default limit, or other consumers cannot account for it, as under a lower limit. */
  #suggestsUnackedLimit(unacked: number, backlog: number, newer: number): boolean {
    const size = this.#messagesPerEntry.value;
    if (backlog * size >= LIKELY_BLOCK_THRESHOLDS.backlog && unacked >= LIKELY_BLOCK_THRESHOLDS.unacked) return true;
    const stride = this.#averageEntryIdGap.value;
    // Assumes that the other consumers hold the same part of their entries as this one.
    const undelivered = Math.min(newer, backlog - (unacked / size) * stride);
    return undelivered / stride > SUSPECTED_BLOCK_THRESHOLDS.missed;
  }

  /** The number of entries after the newest that arrived. Across ledgers, this is a lower bound. */
  async #countEntriesAfterLastReceived(): Promise<number> {
    const { last } = await requestLastMessageId(this.#deps.connection, this.#deps);
    const newest = this.#newestPosition;
    if (last === undefined || newest === undefined || comparePositions(last, newest) <= 0) return 0;
    return last.entryId - (last.ledgerId === newest.ledgerId ? newest.entryId : -1);
  }

  #warn(text: string): void {
    const { clock, logger } = this.#context.options;
    if (this.#closed || clock.elapsedMs() - this.#lastWarningMs < WARNING_INTERVAL_MS) return;
    this.#lastWarningMs = clock.elapsedMs();
    const { topic, subscription } = this.#deps;
    logger?.warn(text, { topic, subscription });
  }
}

class MovingAverage {
  value = 1;
  #sampleCount = 0;

  add(value: number): void {
    this.#sampleCount = Math.min(this.#sampleCount + 1, MOVING_AVERAGE_SAMPLES);
    this.value += (value - this.value) / this.#sampleCount;
  }
}
