// Answers the transaction coordinator's commands.
import { notSupported } from '../broker/base/broker-errors.js';
import type { BrokerTransactions } from '../broker/transactions/broker-transactions.js';
import { ConflictingEndError } from '../broker/transactions/transaction-errors.js';
import { transactionKey, formatTransactionId } from '../../core/message/transaction-id.js';
import type { CommandBody } from '../client/protocol/commands.js';
import type { CommandHandlers, Session } from './session.js';

export function transactionCommands(session: Session): CommandHandlers {
  const coordinator = (): BrokerTransactions => {
    if (session.broker.transactions === undefined) throw notSupported('transactions are not enabled on this broker');
    return session.broker.transactions;
  };
  return {
    TC_CLIENT_CONNECT_REQUEST: async ({ requestId }) => {
      await coordinator().open();
      session.send('TC_CLIENT_CONNECT_RESPONSE', { requestId });
    },
    NEW_TXN: async ({ requestId, txnTtlSeconds: timeoutMs = 60_000 }) => {
      const { mostBits, leastBits } = await coordinator().begin({ timeoutMs });
      session.transactionTimeouts.start({ mostBits, leastBits }, timeoutMs);
      session.send('NEW_TXN_RESPONSE', { requestId, txnidMostBits: mostBits, txnidLeastBits: leastBits });
    },
    // Topics and subscriptions of the embedded broker join a transaction on first use.
    ADD_PARTITION_TO_TXN: (request) => session.send('ADD_PARTITION_TO_TXN_RESPONSE', request),
    ADD_SUBSCRIPTION_TO_TXN: (request) => session.send('ADD_SUBSCRIPTION_TO_TXN_RESPONSE', request),
    // The embedded coordinator skips no topic, so a repeated outcome has nothing to add.
    END_TXN_ON_PARTITION: (request) => session.send('END_TXN_ON_PARTITION_RESPONSE', request),
    END_TXN_ON_SUBSCRIPTION: (request) => session.send('END_TXN_ON_SUBSCRIPTION_RESPONSE', request),
    END_TXN: async (request) => {
      const id = { mostBits: request.txnidMostBits ?? 0n, leastBits: request.txnidLeastBits ?? 0n };
      try {
        await coordinator().end(id, (request.txnAction ?? 0) === 0 ? 'commit' : 'abort');
      } catch (error) {
        if (!(error instanceof ConflictingEndError)) throw error;
        // Clients read the outcome from Pulsar's wording.
        const text = `Expected transaction ${formatTransactionId(id)} to be open, but it is in ${error.state} status`;
        throw new ConflictingEndError(text, error.state);
      }
      session.transactionTimeouts.cancel(id);
      session.send('END_TXN_RESPONSE', request);
    },
  };
}

/** Returns the key of the command's transaction, if it has one. */
export function transactionKeyOf(command: CommandBody<'SEND' | 'ACK'>): string | undefined {
  const { txnidMostBits: mostBits, txnidLeastBits: leastBits } = command;
  return mostBits === undefined || leastBits === undefined ? undefined : transactionKey({ mostBits, leastBits });
}
