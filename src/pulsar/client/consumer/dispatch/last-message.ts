// Requests a topic's last message id and the subscription's mark-delete position.
import { TransportError } from '../../../../core/base/errors.js';
import { comparePositions } from '../../../../core/client/entry-order.js';
import { checkMessageId, type EntryPosition, type MessageId } from '../../../../core/message/message-id.js';
import type { Connection } from '../../network/connection.js';
import { connectionLostError } from '../../network/server-errors.js';

export interface LastMessageIdResponse {
  /** Undefined if the topic is empty. */
  readonly last: MessageId | undefined;
  /** The mark-delete position, after which delivery starts. Undefined if the broker omits it. */
  readonly markDeletePosition: Pick<EntryPosition, 'ledgerId' | 'entryId'> | undefined;
}

export interface ConsumerIdentity {
  /** Full name, with its partition. */
  readonly topic: string;
  readonly partition: number;
  readonly consumerId: number;
}

/** The mark-delete position, if the broker could deliver a later message. */
export function markDeleteIfBacklogged({ last, markDeletePosition }: LastMessageIdResponse): EntryPosition | undefined {
  if (last === undefined || markDeletePosition === undefined) return undefined;
  const position = { ...markDeletePosition, partition: last.partition };
  return comparePositions(last, position) > 0 ? position : undefined;
}

/** A broker that unloads a topic forgets its consumers before it tells them to reconnect. */
function asLostConnection(error: unknown): never {
  const isUnloading = error instanceof TransportError && error.message.includes('Consumer not found');
  throw isUnloading ? connectionLostError(error.message, error) : error;
}

/** @throws TransportError; PulseworkError MESSAGE_ID_INVALID above 2^53-1. */
export async function requestLastMessageId(
  connection: Connection,
  consumer: ConsumerIdentity,
): Promise<LastMessageIdResponse> {
  const { topic, partition, consumerId } = consumer;
  const response = await connection.request('GET_LAST_MESSAGE_ID', { consumerId }, topic).catch(asLostConnection);
  if (response.name !== 'GET_LAST_MESSAGE_ID_RESPONSE') {
    throw connectionLostError(`cannot get the last message id of ${topic}: unexpected response ${response.name}`);
  }
  const { lastMessageId, consumerMarkDeletePosition: markDeletePosition } = response.body;
  const { ledgerId, entryId, batchIndex = -1 } = lastMessageId;
  if (entryId < 0) return { last: undefined, markDeletePosition };
  const last = { ledgerId, entryId, partition, batchIndex, batchSize: batchIndex + 1, topic };
  checkMessageId(last);
  return { last, markDeletePosition };
}
