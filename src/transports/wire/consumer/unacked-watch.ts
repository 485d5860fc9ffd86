// Detects that the broker stopped delivering because too many messages are unacknowledged. Brokers do not announce this, so
// a consumer that has run out of messages asks. A busy consumer sends no requests.
//
// Requests are kept rare: Pulsar 4.0.7 closes the whole connection if CONSUMER_STATS names a consumer that it has just
// removed, as in a seek or an unload.
import { comparePositions } from '../../../core/client/entry-order.js';
import { TransportError, toError } from '../../../core/base/errors.js';
import type { EntryPosition } from '../../../core/message/message-id.js';
import { minutes } from '../../../core/base/options.js';
import { unackedLimitError } from '../../../core/client/unacked-limit.js';
import type { Timer } from '../../../ports/clock.js';
import { StallSlot } from '../../../ports/stall-slot.js';
import { isSubscriptionBlocked } from '../cluster/admin-stats.js';
import type { Connection } from '../network/connection.js';
import { requestLastMessage } from './last-message.js';
import type { WireContext } from '../cluster/wire-context.js';
import { isSegmentPart } from '../../../core/message/topic-name.js';

/** Two intervals plus the runtime's grace period stay below 10 s. */
const CHECK_INTERVAL_MS = 1_500;
const WARNING_INTERVAL_MS = minutes(10);
/**
 * Without the admin API, a blocked subscription is suspected after this many checks in a row, with this many messages held
 * here and more than this many entries missed. By default, a broker sends up to 20 entries to each consumer in turn.
 */
const SUSPECT = { checks: 3, unacked: 10, missed: 20 } as const;
/** A suspicion counts as a stall at the scale of Pulsar's default limit. */
const LIKELY = { backlog: 200_000, unacked: 1_000 } as const;
/** Averages follow about this many of the latest values. */
const AVERAGE_WINDOW = 32;

export interface UnackedWatchParts {
  readonly topic: string;
  readonly partition: number;
  readonly subscription: string;
  readonly consumerId: number;
  readonly connection: Connection;
  /** Whether the consumer wants messages and has none queued. */
  readonly isStarved: () => boolean;
  readonly isSeeking: () => boolean;
  /** The broker has no permits left although the consumer counts some, as after a batch with damaged metadata. */
  readonly permitsLost: (atBroker: number) => void;
  /** The consumer is idle although the backlog holds more than its own messages. Called once after each arrival. */
  readonly idleWithBacklog: () => void;
}

/** Watches one registration of a Shared or Key_Shared consumer. */
export class UnackedWatch {
  readonly #context: WireContext;
  readonly #parts: UnackedWatchParts;
  readonly #stall: StallSlot;
  #timer: Timer | undefined;
  #adminRequest: AbortController | undefined;
  /** Redeliveries continue while a subscription is blocked, so only a newer entry is progress. */
  #newest: EntryPosition | undefined;
  /** The distance between the entries that arrive here: 1 for the only consumer, about 2 for one of two. */
  readonly #stride: MovingAverage = new MovingAverage();
  readonly #messagesPerEntry: MovingAverage = new MovingAverage();
  #progressed = false;
  #arrivals = 0;
  #arrivalsWhenIdle = 0;
  /** Whether the consumer may hold enough unacknowledged messages for a check to find something. */
  #mayHoldUnacked = false;
  #blocked = false;
  #suspicions = 0;
  #warnedMs = -Infinity;
  #closed = false;

  constructor(context: WireContext, parts: UnackedWatchParts) {
    this.#context = context;
    this.#parts = parts;
    const { topic, subscription } = parts;
    this.#stall = new StallSlot(context.reports, { kind: 'unacked-limit', topic, subscription });
    this.#schedule();
  }

  get isBlocked(): boolean {
    return this.#blocked;
  }

  arrived(position: EntryPosition): void {
    this.#mayHoldUnacked = true;
    this.#arrivals += 1;
    if (this.#newest === undefined || comparePositions(position, this.#newest) > 0) {
      if (this.#newest?.ledgerId === position.ledgerId) this.#stride.add(position.entryId - this.#newest.entryId);
      this.#newest = position;
      this.#progressed = true;
    }
    if (this.#timer === undefined) this.#schedule();
  }

  /** Records how many messages an entry contained. */
  recordEntrySize(messages: number): void {
    this.#messagesPerEntry.add(messages);
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
    this.#adminRequest?.abort();
    this.#stall.clear();
  }

  #schedule(): void {
    const { clock, adminUrl } = this.#context.options;
    const isNeeded = !this.#closed && (this.#mayHoldUnacked || adminUrl !== undefined);
    this.#timer = isNeeded ? clock.setTimer(CHECK_INTERVAL_MS, () => void this.#check()) : undefined;
  }

  async #check(): Promise<void> {
    // After a pause of this process, the broker's notice of a removal may still be unread.
    await new Promise<void>((resolve) => this.#context.options.clock.nextTurn(resolve));
    const isQuiet = !this.#progressed && this.#isRegistered() && (this.#blocked || this.#parts.isStarved());
    this.#progressed = false;
    if (!isQuiet) this.#suspicions = 0;
    // A failing connection is reported elsewhere.
    const cause = isQuiet ? await this.#findCause().catch(() => undefined) : undefined;
    if (this.#closed) return;
    this.#blocked = cause !== undefined;
    if (cause === undefined) this.#stall.clear();
    else this.#stall.set(cause);
    this.#schedule();
  }

  #isRegistered(): boolean {
    return !this.#closed && !this.#parts.isSeeking();
  }

  async #findCause(): Promise<Error | undefined> {
    const { connection, consumerId, topic } = this.#parts;
    const arrivals = this.#arrivals;
    const answer = await connection.request('CONSUMER_STATS', { consumerId }, topic);
    if (answer.name !== 'CONSUMER_STATS_RESPONSE' || answer.body.errorCode !== undefined) return undefined;
    const { blockedConsumerOnUnackedMsgs, unackedMessages: unacked = 0, msgBacklog: backlog = 0 } = answer.body;
    if (blockedConsumerOnUnackedMsgs === true)
      return unackedLimitError('consumer', topic, 'maxUnackedMessagesPerConsumer');
    if (arrivals === this.#arrivals) this.#applyBrokerCounts(unacked, answer.body.availablePermits);
    if (backlog === 0) return undefined;
    if (backlog > unacked) this.#reportIdle(arrivals);
    const isBlocked = await this.#queryAdminApi();
    if (isBlocked === undefined) return this.#inferLimit(unacked, backlog);
    return isBlocked ? unackedLimitError('subscription', topic, 'maxUnackedMessagesPerSubscription') : undefined;
  }

  #reportIdle(arrivals: number): void {
    if (arrivals !== this.#arrivals || arrivals === this.#arrivalsWhenIdle || !this.#isRegistered()) return;
    this.#arrivalsWhenIdle = arrivals;
    if (this.#parts.isStarved()) this.#parts.idleWithBacklog();
  }

  /** Uses the broker's counts. No entry arrived while they were requested. */
  #applyBrokerCounts(unacked: number, permits: number | undefined): void {
    // Only another arrival can take the consumer to its own limit.
    if (unacked < SUSPECT.unacked) this.#mayHoldUnacked = false;
    if (permits !== undefined && permits <= 0 && !this.#closed && this.#parts.isStarved())
      this.#parts.permitsLost(permits);
  }

  /** Undefined if the admin API is not configured or fails, and for a segment. */
  async #queryAdminApi(): Promise<boolean | undefined> {
    const { options } = this.#context;
    const { adminUrl } = options;
    if (adminUrl === undefined || this.#closed || isSegmentPart(this.#parts.topic)) return undefined;
    const request = (this.#adminRequest = new AbortController());
    const timeout = options.clock.setTimer(options.requestTimeoutMs, () => request.abort());
    try {
      return await isSubscriptionBlocked({ ...this.#parts, adminUrl, signal: request.signal }, options);
    } catch (error) {
      this.#warn(
        `cannot read topic statistics; check "adminUrl" and the role's permissions: ${toError(error).message}`,
      );
      return undefined;
    } finally {
      timeout.cancel();
    }
  }

  /** Over the binary protocol, a blocked subscription looks like one whose newer messages are delayed or held elsewhere. */
  async #inferLimit(unacked: number, backlog: number): Promise<Error | undefined> {
    const newer = unacked >= SUSPECT.unacked ? await this.#newerEntries() : 0;
    const isSuspect = newer > 0 && this.#suggestsLimit(unacked, backlog, newer);
    this.#suspicions = isSuspect ? this.#suspicions + 1 : 0;
    if (!isSuspect) return undefined;
    const text = `no new messages arrive from ${this.#parts.topic} although its backlog is ${backlog} entries and this consumer holds ${unacked} unacknowledged messages; the subscription may have reached maxUnackedMessagesPerSubscription (set "adminUrl" for an exact check)`;
    if (backlog >= LIKELY.backlog && unacked >= LIKELY.unacked)
      return new TransportError('BROKER_ERROR', text, { retriable: true });
    if (this.#suspicions >= SUSPECT.checks) this.#warn(text);
    return undefined;
  }

  /** The backlog may have reached the default limit, or other consumers cannot account for it, as under a lower limit. */
  #suggestsLimit(unacked: number, backlog: number, newer: number): boolean {
    const size = this.#messagesPerEntry.value;
    if (backlog * size >= LIKELY.backlog && unacked >= LIKELY.unacked) return true;
    const stride = this.#stride.value;
    // Assumes that the other consumers hold the same part of their entries as this one.
    const undelivered = Math.min(newer, backlog - (unacked / size) * stride);
    return undelivered / stride > SUSPECT.missed;
  }

  /** The number of entries after the newest that arrived. Across ledgers, this is a lower bound. */
  async #newerEntries(): Promise<number> {
    const { last } = await requestLastMessage(this.#parts.connection, this.#parts);
    const newest = this.#newest;
    if (last === undefined || newest === undefined || comparePositions(last, newest) <= 0) return 0;
    return last.entryId - (last.ledgerId === newest.ledgerId ? newest.entryId : -1);
  }

  #warn(text: string): void {
    const { clock, logger } = this.#context.options;
    if (this.#closed || clock.elapsedMs() - this.#warnedMs < WARNING_INTERVAL_MS) return;
    this.#warnedMs = clock.elapsedMs();
    const { topic, subscription } = this.#parts;
    logger?.warn(text, { topic, subscription });
  }
}

class MovingAverage {
  value = 1;
  #count = 0;

  add(value: number): void {
    this.#count = Math.min(this.#count + 1, AVERAGE_WINDOW);
    this.value += (value - this.value) / this.#count;
  }
}
