// Sends a transaction's outcome to the current owner of a partition or subscription. Receiving it twice changes nothing.
import { TransportError, toError } from '../../../core/base/errors.js';
import { formatTransactionId, type TransactionId } from '../../../core/message/transaction-id.js';
import { OperationStallTracker } from '../../../ports/operation-stall-tracker.js';
import type { Connection } from '../network/connection.js';
import { retryTransient, type RetryOptions } from '../network/retry-transient.js';
import {
  TRANSACTION_ACTIONS,
  toTransactionIdFields,
  type TransactionAction,
} from '../protocol/transaction-commands.js';
import type { WireContext } from './wire-context.js';

export interface Participant {
  /** Full name, with its partition. */
  readonly topic: string;
  readonly subscription?: string | undefined;
}

/** No coordinator reaches this number, so aborting it changes nothing. */
const AUTH_PROBE_TRANSACTION_ID: TransactionId = { mostBits: 0n, leastBits: 2n ** 63n - 1n };

interface ParticipantTopicState {
  readonly unconfirmedOutcomeStall: OperationStallTracker;
  readonly unconfirmedOutcomeError: Error;
  ownerBrokerConnection: Connection | undefined;
  pendingRequestCount: number;
}

export class TransactionOutcomeSender {
  readonly #context: WireContext;
  readonly #retryOptions: RetryOptions;
  readonly #topicStates = new Map<string, ParticipantTopicState>();
  #isAuthorizedToSendOutcomes = true;

  constructor(context: WireContext, retryOptions: RetryOptions) {
    this.#context = context;
    this.#retryOptions = retryOptions;
  }

  /** False once a broker has answered that it accepts these commands only from super users. */
  get isAuthorizedToSendOutcomes(): boolean {
    return this.#isAuthorizedToSendOutcomes;
  }

  /** Retries transient errors, and logs a failure instead of rejecting. */
  async sendOutcome(id: TransactionId, action: TransactionAction, participant: Participant): Promise<void> {
    if (!this.#isAuthorizedToSendOutcomes) return;
    const destination = this.#topicStateOf(participant.topic);
    destination.pendingRequestCount += 1;
    if (destination.pendingRequestCount === 1) {
      destination.unconfirmedOutcomeStall.set(destination.unconfirmedOutcomeError);
    }
    const attempt = async (): Promise<void> => {
      try {
        if (destination.ownerBrokerConnection?.isOpen !== true) {
          destination.ownerBrokerConnection = await this.#context.lookup.connectionFor(participant.topic);
        }
        await sendEndTxnToParticipant(destination.ownerBrokerConnection, id, action, participant);
      } catch (error) {
        destination.ownerBrokerConnection = undefined;
        destination.unconfirmedOutcomeStall.set(toError(error));
        throw error;
      }
    };
    await retryTransient(attempt, this.#retryOptions).catch((error: unknown) =>
      this.#onSendFailed(id, action, participant, error),
    );
    destination.unconfirmedOutcomeStall.clear();
    destination.pendingRequestCount -= 1;
    if (destination.pendingRequestCount > 0) {
      destination.unconfirmedOutcomeStall.set(destination.unconfirmedOutcomeError);
    }
  }

  /** Finds out whether the broker accepts outcomes from this client, which updates `isAuthorizedToSendOutcomes`. Never rejects. */
  async probeAuthorization(participant: Participant): Promise<void> {
    try {
      await sendEndTxnToParticipant(
        await this.#context.lookup.connectionFor(participant.topic),
        AUTH_PROBE_TRANSACTION_ID,
        'abort',
        participant,
      );
    } catch (error) {
      this.#onSendFailed(AUTH_PROBE_TRANSACTION_ID, 'abort', participant, error);
    }
  }

  #topicStateOf(topic: string): ParticipantTopicState {
    const destination = this.#topicStates.get(topic) ?? {
      unconfirmedOutcomeStall: new OperationStallTracker(this.#context.reports, { kind: 'connection', topic }),
      unconfirmedOutcomeError: new Error(`${topic} has not confirmed the outcome of a transaction; check its broker`),
      ownerBrokerConnection: undefined,
      pendingRequestCount: 0,
    };
    this.#topicStates.set(topic, destination);
    return destination;
  }

  #onSendFailed(id: TransactionId, action: TransactionAction, participant: Participant, error: unknown): void {
    const { logger } = this.#context.options;
    if (error instanceof TransportError && error.message.includes('is not a super user')) {
      if (!this.#isAuthorizedToSendOutcomes) return;
      this.#isAuthorizedToSendOutcomes = false;
      logger?.warn(
        'the broker lets only super users resend a commit or abort, so outgoing messages can be lost or duplicated if a topic ' +
          'moves to another broker during a commit; use an outbox instead, or set "repeatTransactionOutcomes" to false to accept the risk; ' +
          'Pulsar 5.0.2 and later need no resend',
      );
    } else if (action === 'commit') {
      const text = 'a topic did not confirm a commit; check whether its results are missing or duplicated';
      logger?.warn(text, { transaction: formatTransactionId(id), ...participant, error });
    }
  }
}

function sendEndTxnToParticipant(
  connection: Connection,
  id: TransactionId,
  action: TransactionAction,
  { topic, subscription }: Participant,
): Promise<unknown> {
  // The broker aborts transactions up to the low water mark, and their numbers start at 0.
  const body = {
    ...toTransactionIdFields(id),
    txnAction: TRANSACTION_ACTIONS[action],
    txnidLeastBitsOfLowWatermark: -1n,
  };
  const about = `transaction ${formatTransactionId(id)} on ${topic}, ${action}`;
  return subscription === undefined
    ? connection.request('END_TXN_ON_PARTITION', { ...body, topic }, about)
    : connection.request('END_TXN_ON_SUBSCRIPTION', { ...body, subscription: { topic, subscription } }, about);
}
