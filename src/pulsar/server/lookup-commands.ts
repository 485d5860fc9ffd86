// Answers lookups, partition counts, topic lists and requests for cursors.
import { topicNotFound } from '../broker/base/broker-errors.js';
import type { EmbeddedBroker } from '../broker/embedded-broker.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import type { CommandBody } from '../client/protocol/commands.js';
import { crc32c } from '../client/protocol/crc32c.js';
import type { CommandHandlers, Session } from './session.js';

/** Clients take this topic's partition count as the number of transaction coordinators. */
const COORDINATOR_TOPIC = 'persistent://pulsar/system/transaction_coordinator_assign';
/** Indexed by the mode of GET_TOPICS_OF_NAMESPACE. */
const DOMAINS_BY_LOOKUP_MODE: readonly (readonly string[])[] = [
  ['persistent'],
  ['non-persistent'],
  ['persistent', 'non-persistent'],
];

export function lookupCommands(session: Session): CommandHandlers {
  const { broker, serviceUrl: brokerServiceUrl } = session;
  const watchers = new Map<number, () => void>();
  session.onClose(() => watchers.forEach((stop) => stop()));
  return {
    LOOKUP: ({ requestId }) =>
      session.send('LOOKUP_RESPONSE', { requestId, response: 1, brokerServiceUrl, authoritative: true }),
    PARTITIONED_METADATA: ({ requestId, topic, metadataAutoCreationEnabled = true }) => {
      const isCoordinator = topic === COORDINATOR_TOPIC && broker.transactions !== undefined;
      const partitions = isCoordinator ? 1 : broker.partitionCount(topic);
      if (partitions === 0 && !metadataAutoCreationEnabled && !broker.hasTopic(topic)) throw topicNotFound(topic);
      session.send('PARTITIONED_METADATA_RESPONSE', { requestId, response: 0, partitions });
    },
    GET_TOPICS_OF_NAMESPACE: ({ requestId, namespace, mode }) => {
      const topics = listNamespaceTopics(broker, namespace, mode);
      session.send('GET_TOPICS_OF_NAMESPACE_RESPONSE', { requestId, topics, topicsHash: hashTopicList(topics) });
    },
    GET_INTERNAL_STATS: ({ requestId, topic }) => {
      const stats = broker.internalStats(topic);
      if (stats === undefined) throw topicNotFound(topic);
      session.send('GET_INTERNAL_STATS_RESPONSE', { requestId, json: JSON.stringify(stats) });
    },
    WATCH_TOPIC_LIST: (request) => {
      watchers.get(request.watcherId)?.();
      watchers.set(request.watcherId, watchTopics(session, request));
    },
    WATCH_TOPIC_LIST_CLOSE: ({ requestId, watcherId }) => {
      watchers.get(watcherId)?.();
      watchers.delete(watcherId);
      session.send('SUCCESS', { requestId });
    },
  };
}

/** @returns A function that stops watching. */
function watchTopics(session: Session, request: CommandBody<'WATCH_TOPIC_LIST'>): () => void {
  const { requestId, watcherId, namespace, topicsPattern } = request;
  const pattern = new RegExp(`^(?:${withoutDomain(topicsPattern)})$`);
  const matching = (): readonly string[] =>
    listNamespaceTopics(session.broker, namespace).filter((topic) =>
      pattern.test(withoutDomain(withoutPartition(topic))),
    );
  let topics = matching();
  session.send('WATCH_TOPIC_LIST_SUCCESS', { requestId, watcherId, topics, topicsHash: hashTopicList(topics) });
  return session.broker.watchTopics((changed) => {
    const before = topics;
    topics = matching();
    const newTopics = changed.filter((topic) => topics.includes(topic) && !before.includes(topic));
    const deletedTopics = changed.filter((topic) => before.includes(topic) && !topics.includes(topic));
    if (newTopics.length + deletedTopics.length > 0) {
      session.send('WATCH_TOPIC_UPDATE', { watcherId, newTopics, deletedTopics, topicsHash: hashTopicList(topics) });
    }
  });
}

function listNamespaceTopics(broker: EmbeddedBroker, namespace: string, mode: number = 0): readonly string[] {
  const prefixes = (DOMAINS_BY_LOOKUP_MODE[mode] ?? []).map((domain) => `${domain}://${namespace}/`);
  return broker.topics().filter((topic) => prefixes.some((prefix) => topic.startsWith(prefix)));
}

function withoutDomain(name: string): string {
  return name.replace(/^.*?:\/\//, '');
}

function hashTopicList(topics: readonly string[]): string {
  return crc32c(Buffer.from([...topics].sort().join(',')), 0).toString(16);
}
