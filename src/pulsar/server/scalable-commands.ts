// Presents each `topic://` topic of the embedded broker as a scalable topic with one segment, which never splits.
import type { EmbeddedBroker } from '../broker/embedded-broker.js';
import { isScalableTopic, withDomain } from '../../core/message/topic-name.js';
import { SERVER_ERROR_NUMBERS } from '../client/network/server-errors.js';
import { SHARED_CONSUMER_GROUP_MEMBER_NAME, SEGMENT_STATES } from '../client/protocol/scalable-commands.js';
import type { CommandHandlers, Session } from './session.js';

const FULL_HASH_RANGE_SEGMENT = {
  segmentId: 0,
  hashStart: 0,
  hashEnd: 0xffff,
  state: SEGMENT_STATES.active,
  createdAtEpoch: 0,
  createdAtMs: 0,
};
const FULL_RANGE_SEGMENT_PATTERN = /^segment(:\/\/.+)\/0000-ffff-0$/;

export function scalableCommands(session: Session): CommandHandlers {
  const { broker, serviceUrl: brokerServiceUrl } = session;
  return {
    SCALABLE_TOPIC_LOOKUP: ({ watchId, topic, createIfMissing = true }) => {
      const isScalable = isScalableTopic(topic);
      if (isScalable && !broker.hasTopic(topic)) {
        const missing = {
          watchId,
          error: SERVER_ERROR_NUMBERS.topicNotFound,
          message: `Scalable topic not found: ${topic}`,
        };
        if (!createIfMissing) return session.send('SCALABLE_TOPIC_UPDATE', missing);
        broker.createTopic(topic);
      }
      const layout = {
        epoch: 0,
        segments: [isScalable ? FULL_HASH_RANGE_SEGMENT : { ...FULL_HASH_RANGE_SEGMENT, legacyTopicName: topic }],
      };
      session.send('SCALABLE_TOPIC_UPDATE', { watchId, layout, resolvedTopicName: withDomain('topic', topic) });
    },
    SCALABLE_TOPIC_CLOSE: () => undefined,
    // The only segment is never sealed, so its own subscriptions suffice.
    SCALABLE_TOPIC_SUBSCRIBE: ({ requestId, consumerName }) => {
      const unsupported = {
        error: SERVER_ERROR_NUMBERS.notAllowed,
        message: 'the development broker has no consumer groups; use Pulsar',
      };
      session.send('SCALABLE_TOPIC_SUBSCRIBE_RESPONSE', {
        requestId,
        ...(consumerName !== SHARED_CONSUMER_GROUP_MEMBER_NAME && unsupported),
      });
    },
    WATCH_TC_ASSIGNMENTS: ({ watchId }) =>
      session.send('WATCH_TC_ASSIGNMENTS_UPDATE', {
        watchId,
        snapshot: { count: 1, assignments: [{ tcId: 0, brokerServiceUrl }] },
      }),
    WATCH_TC_ASSIGNMENTS_CLOSE: () => undefined,
  };
}

/** Replaces the name of a scalable topic's segment in a command with the name under which the broker stores it. */
export function replaceSegmentWithTopicName(broker: EmbeddedBroker, body: object): object {
  const path =
    'topic' in body && typeof body.topic === 'string' ? FULL_RANGE_SEGMENT_PATTERN.exec(body.topic)?.[1] : undefined;
  return path !== undefined && broker.hasTopic(`topic${path}`) ? { ...body, topic: `topic${path}` } : body;
}
