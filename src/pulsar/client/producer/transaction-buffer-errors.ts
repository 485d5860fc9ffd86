// Recognises errors from a topic's transaction buffer. In Pulsar 4.0.7, one failed transactional write makes all later ones
// on that partition fail with the same error, for every client, until the topic is unloaded.
import { TransportError } from '../../../core/base/errors.js';
import type { TransactionId } from '../../../core/message/transaction-id.js';

const SNAPSHOT_FAILED_TEXT = 'Transaction Buffer take first snapshot failed';
const TRANSACTION_ENDED_PATTERN = /Transaction \[\((\d+,\d+)\)\] has been ended/;

/**
 * @param cause the broker's answer to a message of the transaction `id`.
 * @returns undefined if the answer is not from the transaction buffer.
 */
export function transactionBufferError(cause: Error, topic: string, id: TransactionId): TransportError | undefined {
  const ended = TRANSACTION_ENDED_PATTERN.exec(cause.message)?.[1];
  if (ended === `${id.mostBits},${id.leastBits}`) {
    return new TransportError('TRANSACTION_ENDED', cause.message, { retriable: false });
  }
  if (ended === undefined && !cause.message.includes(SNAPSHOT_FAILED_TEXT)) return undefined;
  const advice = `upgrade the broker, or unload ${topic} with "pulsar-admin topics unload"`;
  const text = `${cause.message}; the topic's transaction buffer is stuck, a bug in Pulsar 4.0.7; ${advice}`;
  return new TransportError('BROKER_ERROR', text, { retriable: true });
}
