// A client transaction's calls to the embedded coordinator. Participants need no registration, and commits are
// idempotent (T-35, T-36).
import type { BrokerTransactions } from '../broker/transactions/broker-transactions.js';
import { ConflictingEndError, hasTransactionEndedCode } from '../broker/transactions/transaction-errors.js';
import type { CoordinatorClient } from '../shared/transactions/open-transaction.js';

export function createCoordinatorClient(transactions: BrokerTransactions): CoordinatorClient {
  return {
    addPartition: () => Promise.resolve(),
    addSubscription: () => Promise.resolve(),
    commit: (id) => transactions.end(id, 'commit'),
    // An unknown transaction counts as aborted. Report it if a commit that appeared to fail actually succeeded.
    abort: async (id) => {
      try {
        await transactions.end(id, 'abort');
      } catch (error) {
        if (!hasTransactionEndedCode(error) || (error instanceof ConflictingEndError && error.state === 'COMMITTED')) {
          throw error;
        }
      }
    },
  };
}
