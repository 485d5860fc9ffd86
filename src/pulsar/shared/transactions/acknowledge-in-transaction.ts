// Acknowledges on one or more topics in a transaction. Errors report whether anything was sent, because only then does
// an abort redeliver the messages.
import { copyErrorAsNotSent } from '../../../core/base/errors.js';
import { checkBeforeSending, type OpenTransaction } from './open-transaction.js';

/** Acknowledges on one topic. Calls `sending` just before the request. */
export type SendTopicAck = (sending: () => void) => Promise<void>;

/**
 * @param prepare returns the acknowledgements, or throws if they are invalid.
 * @throws TransportError as `Subscription.acknowledge`.
 */
export async function acknowledgeInTransaction(
  transaction: OpenTransaction,
  prepare: () => readonly SendTopicAck[],
): Promise<void> {
  const acknowledgements = checkBeforeSending({ transaction }, prepare);
  const call = { isSent: false };
  try {
    await transaction.runOperation(async () => {
      const results = acknowledgements.map((acknowledge) => acknowledge(() => (call.isSent = true)));
      // Wait for all results, because the transaction must not end while any is pending.
      await Promise.allSettled(results);
      await Promise.all(results);
    });
  } catch (error) {
    throw call.isSent ? error : copyErrorAsNotSent(error);
  }
}
