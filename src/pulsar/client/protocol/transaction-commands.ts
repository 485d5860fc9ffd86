// Transaction commands.
import type { TransactionId } from '../../../core/message/transaction-id.js';
import { bigInt64, bool, int32, long, messageType, optional, repeated, required, string } from './message-type.js';
import { requestId } from './request-id.js';

/** A transaction id has 128 bits. The upper 64 identify its coordinator. */
const transactionFields = {
  requestId: required(1, requestId),
  txnidLeastBits: optional(2, bigInt64),
  txnidMostBits: optional(3, bigInt64),
} as const;

const RESPONSE_FIELDS = { ...transactionFields, error: optional(4, int32), message: optional(5, string) } as const;

const TRANSACTION_SUBSCRIPTION = messageType('TransactionSubscription', {
  topic: required(1, string),
  subscription: required(2, string),
});
const END_TRANSACTION_FIELDS = {
  txnAction: optional(5, int32),
  txnidLeastBitsOfLowWatermark: optional(6, bigInt64),
} as const;

/** The values of `txnAction`. */
export const TRANSACTION_ACTIONS = { commit: 0, abort: 1 } as const;
export type TransactionAction = keyof typeof TRANSACTION_ACTIONS;

export function toTransactionIdFields(id: TransactionId): Record<'txnidMostBits' | 'txnidLeastBits', bigint> {
  return { txnidMostBits: id.mostBits, txnidLeastBits: id.leastBits };
}

export const TRANSACTION_COMMANDS = {
  TC_CLIENT_CONNECT_REQUEST: {
    number: 62,
    body: messageType('TC_CLIENT_CONNECT_REQUEST', {
      requestId: required(1, requestId),
      tcId: required(2, long),
      scalable: optional(3, bool),
    }),
  },
  TC_CLIENT_CONNECT_RESPONSE: {
    number: 63,
    body: messageType('TC_CLIENT_CONNECT_RESPONSE', {
      requestId: required(1, requestId),
      error: optional(2, int32),
      message: optional(3, string),
    }),
  },
  NEW_TXN: {
    number: 50,
    body: messageType('NEW_TXN', {
      requestId: required(1, requestId),
      /** In milliseconds, despite the name. */
      txnTtlSeconds: optional(2, long),
      tcId: optional(3, long),
      scalable: optional(4, bool),
    }),
  },
  NEW_TXN_RESPONSE: { number: 51, body: messageType('NEW_TXN_RESPONSE', RESPONSE_FIELDS) },
  ADD_PARTITION_TO_TXN: {
    number: 52,
    body: messageType('ADD_PARTITION_TO_TXN', { ...transactionFields, partitions: repeated(4, string) }),
  },
  ADD_PARTITION_TO_TXN_RESPONSE: { number: 53, body: messageType('ADD_PARTITION_TO_TXN_RESPONSE', RESPONSE_FIELDS) },
  ADD_SUBSCRIPTION_TO_TXN: {
    number: 54,
    body: messageType('ADD_SUBSCRIPTION_TO_TXN', {
      ...transactionFields,
      subscription: repeated(4, TRANSACTION_SUBSCRIPTION),
    }),
  },
  ADD_SUBSCRIPTION_TO_TXN_RESPONSE: {
    number: 55,
    body: messageType('ADD_SUBSCRIPTION_TO_TXN_RESPONSE', RESPONSE_FIELDS),
  },
  END_TXN: {
    number: 56,
    body: messageType('END_TXN', { ...transactionFields, txnAction: optional(4, int32), scalable: optional(5, bool) }),
  },
  END_TXN_RESPONSE: { number: 57, body: messageType('END_TXN_RESPONSE', RESPONSE_FIELDS) },
  END_TXN_ON_PARTITION: {
    number: 58,
    body: messageType('END_TXN_ON_PARTITION', {
      ...transactionFields,
      topic: optional(4, string),
      ...END_TRANSACTION_FIELDS,
    }),
  },
  END_TXN_ON_PARTITION_RESPONSE: { number: 59, body: messageType('END_TXN_ON_PARTITION_RESPONSE', RESPONSE_FIELDS) },
  END_TXN_ON_SUBSCRIPTION: {
    number: 60,
    body: messageType('END_TXN_ON_SUBSCRIPTION', {
      ...transactionFields,
      subscription: optional(4, TRANSACTION_SUBSCRIPTION),
      ...END_TRANSACTION_FIELDS,
    }),
  },
  END_TXN_ON_SUBSCRIPTION_RESPONSE: {
    number: 61,
    body: messageType('END_TXN_ON_SUBSCRIPTION_RESPONSE', RESPONSE_FIELDS),
  },
} as const;
