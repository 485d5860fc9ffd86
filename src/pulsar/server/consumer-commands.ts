// Answers the commands of consumers and readers.
import { notSupported } from '../broker/base/broker-errors.js';
import { supportsIndividualRedelivery } from '../../core/message/subscription-spec.js';
import { partitionOf } from '../../core/message/topic-name.js';
import { connectionLostError } from '../client/network/server-errors.js';
import type { CommandBody } from '../client/protocol/commands.js';
import { acknowledgedIds, seekTarget, wholeEntryMessageId } from './message-ids.js';
import { ServerSideConsumer } from './server-side-consumer.js';
import type { CommandHandlers, Session } from './session.js';
import { transactionKeyOf } from './transaction-commands.js';
import type { RequestId } from '../client/protocol/request-id.js';

export function consumerCommands(session: Session): CommandHandlers {
  const consumers = new Map<number, ServerSideConsumer>();
  session.onClose(() => consumers.forEach((consumer) => consumer.close()));
  // A command can cross the broker's CLOSE_CONSUMER. It is then ignored, unless the client waits for a response.
  const connected = (consumerId: number): ServerSideConsumer | undefined => {
    const consumer = consumers.get(consumerId);
    return consumer?.isConnected === true ? consumer : undefined;
  };
  const required = (consumerId: number): ServerSideConsumer => {
    const consumer = connected(consumerId);
    if (consumer === undefined) throw connectionLostError(`consumer ${consumerId} is not connected; subscribe again`);
    return consumer;
  };
  const confirm = async (requestId: RequestId): Promise<void> => {
    await session.broker.written();
    session.send('SUCCESS', { requestId });
  };
  const close = ({ consumerId, requestId }: CommandBody<'CLOSE_CONSUMER'>): Promise<void> => {
    consumers.get(consumerId)?.close();
    consumers.delete(consumerId);
    return confirm(requestId);
  };
  return {
    SUBSCRIBE: (request) => {
      const { consumerId, requestId } = request;
      if (connected(consumerId) === undefined) consumers.set(consumerId, new ServerSideConsumer(session, request));
      return confirm(requestId);
    },
    FLOW: ({ consumerId, messagePermits }) => connected(consumerId)?.handle.flow(messagePermits),
    ACK: async (ack) => {
      if (ack.requestId === undefined && connected(ack.consumerId) === undefined) return;
      await acknowledge(required(ack.consumerId), ack);
      if (ack.requestId !== undefined) session.send('ACK_RESPONSE', ack);
    },
    REDELIVER_UNACKNOWLEDGED_MESSAGES: (request) => redeliver(connected(request.consumerId), request),
    SEEK: (request) => {
      seek(required(request.consumerId), request);
      session.send('SUCCESS', request);
    },
    GET_LAST_MESSAGE_ID: ({ consumerId, requestId }) =>
      session.send('GET_LAST_MESSAGE_ID_RESPONSE', lastMessageIdResponse(required(consumerId), requestId)),
    CONSUMER_STATS: ({ consumerId, requestId }) =>
      session.send('CONSUMER_STATS_RESPONSE', consumerStatsResponse(required(consumerId), requestId)),
    UNSUBSCRIBE: (command) => {
      const { handle, request } = required(command.consumerId);
      if (command.force === true) {
        session.broker.deleteSubscription(request.topic, request.subscription, { force: true });
      } else handle.unsubscribe();
      return close(command);
    },
    CLOSE_CONSUMER: close,
  };
}

async function acknowledge({ handle, request }: ServerSideConsumer, ack: CommandBody<'ACK'>): Promise<void> {
  const transaction = transactionKeyOf(ack);
  const ids = (ack.messageId ?? []).flatMap((id) => acknowledgedIds(id, handle.batchSizeOf(id)));
  if (ack.ackType === 0) {
    if (transaction !== undefined) return handle.acknowledgeIn(transaction, ids);
    // Each ack set repeats the earlier ones of its batch. A pure repeat is stored again, in case the write failed.
    const fresh = ids.filter((id) => !handle.isAcknowledgedInBatch(id));
    return handle.acknowledge(fresh.length > 0 ? fresh : ids);
  }
  const last = ids.at(-1);
  // Pulsar ignores a cumulative acknowledgement on Shared and Key_Shared.
  if (last === undefined || supportsIndividualRedelivery(request.type)) return;
  await (transaction === undefined
    ? handle.acknowledgeCumulative(last)
    : handle.acknowledgeCumulativeIn(transaction, last));
}

function redeliver(
  consumer: ServerSideConsumer | undefined,
  request: CommandBody<'REDELIVER_UNACKNOWLEDGED_MESSAGES'>,
): void {
  if (consumer === undefined) return;
  const { messageIds = [], consumerEpoch } = request;
  if (consumerEpoch !== undefined) consumer.epoch = Math.max(consumerEpoch, consumer.epoch ?? 0);
  if (messageIds.length === 0) consumer.handle.redeliverAll();
  else consumer.handle.redeliver(messageIds.map(wholeEntryMessageId));
}

function seek(consumer: ServerSideConsumer, { messageId, messagePublishTime }: CommandBody<'SEEK'>): void {
  if (messageId !== undefined) consumer.handle.seek(seekTarget(messageId));
  else if (messagePublishTime !== undefined) consumer.handle.seek(new Date(messagePublishTime));
  else throw notSupported('SEEK needs a message id or a publish time');
  // Clients expect CLOSE_CONSUMER before the response.
  consumer.disconnected();
}

function lastMessageIdResponse(
  { handle }: ServerSideConsumer,
  requestId: RequestId,
): CommandBody<'GET_LAST_MESSAGE_ID_RESPONSE'> {
  const { lastReadable, markDelete } = handle.positions();
  const batchIndex = handle.batchSizeOf(lastReadable) - 1;
  const lastMessageId = { ...lastReadable, partition: partitionOf(handle.topic), batchIndex };
  return { requestId, lastMessageId, consumerMarkDeletePosition: markDelete };
}

function consumerStatsResponse(
  consumer: ServerSideConsumer,
  requestId: RequestId,
): CommandBody<'CONSUMER_STATS_RESPONSE'> {
  const { consumerName } = consumer.request;
  const subscription = consumer.stats();
  const own = subscription?.consumers.find(({ name }) => name === consumerName);
  return {
    requestId,
    consumerName,
    availablePermits: own?.permits,
    unackedMessages: own?.unacked,
    blockedConsumerOnUnackedMsgs: own?.blocked,
    msgBacklog: subscription?.backlog,
  };
}
