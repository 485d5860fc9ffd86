// Sends a transaction's outcome to the current owner of a partition or subscription. Receiving it twice changes nothing.
import { TransportError, toError } from '../../../core/base/errors.js';
import { transactionText, type TransactionId } from '../../../core/message/transaction-id.js';
import { StallSlot } from '../../../ports/stall-slot.js';
import type { Connection } from '../network/connection.js';
import { retryTransient, type RetryOptions } from '../network/retry-transient.js';
import { TRANSACTION_ACTIONS, transactionBits, type TransactionAction } from '../protocol/transaction-commands.js';
import type { WireContext } from './wire-context.js';

export interface Participant {
  /** Full name, with its partition. */
  readonly topic: string;
  readonly subscription?: string | undefined;
}

/** No coordinator reaches this number, so aborting it changes nothing. */
const UNUSED_TRANSACTION: TransactionId = { mostBits: 0n, leastBits: 2n ** 63n - 1n };

interface Destination {
  readonly stall: StallSlot;
  readonly unconfirmed: Error;
  owner: Connection | undefined;
  pending: number;
}

export class TransactionParticipants {
  readonly #context: WireContext;
  readonly #retries: RetryOptions;
  readonly #destinations = new Map<string, Destination>();
  #isAllowed = true;

  constructor(context: WireContext, retries: RetryOptions) {
    this.#context = context;
    this.#retries = retries;
  }

  /** False once a broker has answered that it accepts these commands only from super users. */
  get isAllowed(): boolean {
    return this.#isAllowed;
  }

  /** Retries transient errors, and logs a failure instead of rejecting. */
  async send(id: TransactionId, action: TransactionAction, participant: Participant): Promise<void> {
    if (!this.#isAllowed) return;
    const destination = this.#destinationOf(participant.topic);
    if (destination.pending++ === 0) destination.stall.set(destination.unconfirmed);
    const attempt = async (): Promise<void> => {
      try {
        if (destination.owner?.isOpen !== true)
          destination.owner = await this.#context.lookup.connectionFor(participant.topic);
        await request(destination.owner, id, action, participant);
      } catch (error) {
        destination.owner = undefined;
        destination.stall.set(toError(error));
        throw error;
      }
    };
    await retryTransient(attempt, this.#retries).catch((error: unknown) =>
      this.#failed(id, action, participant, error),
    );
    destination.stall.clear();
    if (--destination.pending > 0) destination.stall.set(destination.unconfirmed);
  }

  /** Finds out whether the broker accepts outcomes from this client, which updates `isAllowed`. Never rejects. */
  async probe(participant: Participant): Promise<void> {
    try {
      await request(
        await this.#context.lookup.connectionFor(participant.topic),
        UNUSED_TRANSACTION,
        'abort',
        participant,
      );
    } catch (error) {
      this.#failed(UNUSED_TRANSACTION, 'abort', participant, error);
    }
  }

  #destinationOf(topic: string): Destination {
    const destination = this.#destinations.get(topic) ?? {
      stall: new StallSlot(this.#context.reports, { kind: 'connection', topic }),
      unconfirmed: new Error(`${topic} has not confirmed the outcome of a transaction; check its broker`),
      owner: undefined,
      pending: 0,
    };
    this.#destinations.set(topic, destination);
    return destination;
  }

  #failed(id: TransactionId, action: TransactionAction, participant: Participant, error: unknown): void {
    const { logger } = this.#context.options;
    if (error instanceof TransportError && error.message.includes('is not a super user')) {
      if (!this.#isAllowed) return;
      this.#isAllowed = false;
      logger?.warn(
        'the broker lets only super users resend a commit or abort, so outgoing messages can be lost or duplicated if a topic ' +
          'moves to another broker during a commit; use an outbox instead, or set "repeatTransactionOutcomes" to false to accept the risk',
      );
    } else if (action === 'commit') {
      const text = 'a topic did not confirm a commit; check whether its results are missing or duplicated';
      logger?.warn(text, { transaction: transactionText(id), ...participant, error });
    }
  }
}

function request(
  connection: Connection,
  id: TransactionId,
  action: TransactionAction,
  { topic, subscription }: Participant,
): Promise<unknown> {
  // The broker aborts transactions up to the low water mark, and their numbers start at 0.
  const body = { ...transactionBits(id), txnAction: TRANSACTION_ACTIONS[action], txnidLeastBitsOfLowWatermark: -1n };
  const about = `transaction ${transactionText(id)} on ${topic}, ${action}`;
  return subscription === undefined
    ? connection.request('END_TXN_ON_PARTITION', { ...body, topic }, about)
    : connection.request('END_TXN_ON_SUBSCRIPTION', { ...body, subscription: { topic, subscription } }, about);
}
