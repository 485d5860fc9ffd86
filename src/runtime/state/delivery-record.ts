// The state of a message from its arrival until it is settled or handed to the NegativeAckTracker.
import type { DeadLetterCause, Failure } from '../../core/outcome/failure-report.js';
import { formatMessageId } from '../../core/message/message-id.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import type { Timer } from '../../ports/clock.js';
import type { LogFields } from '../../ports/logger.js';
import type { RunObserver } from '../../ports/telemetry.js';
import type { FailureHistory } from './failure-histories.js';
import { NO_FAILURES } from './failure-histories.js';
import type { ArrivedMessage } from '../receive/joined-subscription.js';
import type { PendingSettlement } from './pending-settlement.js';

/**
 * - `waiting`: received but not started.
 * - `running`: the handler or the settlement is in progress.
 * - `kept`: waiting for an in-memory retry.
 * - `unsettled`: waiting to retry a failed settlement.
 * - `returning`: acknowledged in a transaction that may not have committed; waiting for redelivery.
 * - `gone`: settled or left for redelivery.
 */
export type RecordState = 'waiting' | 'running' | 'kept' | 'unsettled' | 'returning' | 'gone';

/** The final failure of a message that needs manual intervention. */
export interface GivenUp {
  readonly cause: DeadLetterCause;
  readonly failure: Failure;
  readonly outcome: Outcome;
  /** The history before the final failure, so that a later dead letter reports that attempt. */
  readonly history: FailureHistory;
}

export class DeliveryRecord {
  /** A redelivery replaces this with the latest copy. */
  message: ArrivedMessage;
  state: RecordState = 'waiting';
  /** Failed runs of this message seen by this process, and when the first was. */
  history: FailureHistory;
  /** Probes in a row that found the dependency down. */
  probes = 0;
  /** The progress of a failed settlement. Undefined if the next step is to run the handler. */
  pending: PendingSettlement | undefined;
  /** Set while the message needs manual intervention. */
  givenUp: GivenUp | undefined;
  /** Fires when a `kept` or `unsettled` record is due. */
  timer: Timer | undefined;
  /** The broker rejected the retry letter, so further retries wait in this worker. */
  republishRefused = false;
  /** Start of the current or latest run or settlement, in epoch milliseconds. */
  startedMs = 0;
  /** Redelivery is yet to be requested. A copy that arrives earlier may belong to an acknowledged message. */
  toBeAskedFor = false;
  observer: RunObserver | undefined;
  /** When the retry is due, in epoch milliseconds. */
  dueMs = 0;

  readonly #brokerCounts: boolean;

  /** @param brokerCounts whether the broker's redelivery count includes only failures. */
  constructor(message: ArrivedMessage, history: FailureHistory, brokerCounts = true) {
    this.#brokerCounts = brokerCounts;
    this.message = message;
    this.history = history;
    const { letter } = message;
    if (letter === undefined) return;
    const { attempts: failures, firstFailureMs } = letter;
    if (history === NO_FAILURES) this.history = { failures, firstFailureMs, uncounted: 0 };
    this.dueMs = letter.dueMs;
  }

  /** The id of the original message. Stable across attempts and retry topics. */
  get originId(): string {
    return this.message.letter?.originId ?? formatMessageId(this.message.id);
  }

  /** Full name of the original topic, without the partition suffix. */
  get originTopic(): string {
    return this.message.letter?.originTopic ?? withoutPartition(this.message.id.topic);
  }

  /**
   * Starts at 1 and counts only failures, including all that this process has seen. The broker counts per entry, so its
   * count is ignored for a producer batch, where it may reflect other messages.
   */
  get attempt(): number {
    const { id, redeliveryCount } = this.message;
    const { failures, uncounted } = this.history;
    const counted = !this.#brokerCounts || id.batchSize > 1 ? 0 : redeliveryCount - uncounted;
    return Math.max(counted, failures) + 1;
  }

  get payloadBytes(): number {
    return this.message.payload?.length ?? 0;
  }

  /** A message acknowledged in an open transaction is not redelivered after a reconnect. */
  get outlivesConnection(): boolean {
    return this.state === 'returning' || this.pending?.transaction !== undefined;
  }

  /** Fields for every log line about the message. */
  lineFields(handler: string): LogFields {
    const { message, originTopic: topic, attempt } = this;
    return { handler, topic, messageId: formatMessageId(message.id), attempt };
  }

  /** Marks the start of a run or settlement. */
  begin(nowMs: number): void {
    this.state = 'running';
    this.startedMs = nowMs;
  }
}
