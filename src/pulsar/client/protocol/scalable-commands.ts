// Commands for Pulsar 5's scalable topics. Send them only to a broker that advertises the matching feature.
import {
  bool,
  int32,
  long,
  messageType,
  roundedLong,
  optional,
  repeated,
  required,
  string,
  uint32,
} from './message-type.js';
import { requestId } from './request-id.js';

export const SEGMENT_STATES = { active: 0, sealed: 1 } as const;

/** A broker splits segments for additional members of a consumer group, so all workers join under this name. */
export const SHARED_CONSUMER_GROUP_MEMBER_NAME = 'pulsework-registration';

const SEGMENT_INFO = messageType('SegmentInfo', {
  segmentId: required(1, long),
  hashStart: required(2, uint32),
  /** Inclusive. */
  hashEnd: required(3, uint32),
  state: required(4, int32),
  createdAtEpoch: optional(7, long),
  createdAtMs: optional(9, roundedLong),
  sealedAtMs: optional(10, roundedLong),
  /** Set if the segment is a classic topic or partition. */
  legacyTopicName: optional(11, string),
});

const SCALABLE_TOPIC_LAYOUT = messageType('ScalableTopicDAG', {
  epoch: required(1, long),
  segments: repeated(2, SEGMENT_INFO),
  controllerBrokerUrl: optional(4, string),
  controllerBrokerUrlTls: optional(5, string),
});

const COORDINATOR_ASSIGNMENTS = messageType('TcAssignmentsSnapshot', {
  count: required(1, uint32),
  /** A coordinator without a broker is absent. */
  assignments: repeated(
    2,
    messageType('TcAssignment', {
      tcId: required(1, long),
      brokerServiceUrl: optional(2, string),
      brokerServiceUrlTls: optional(3, string),
    }),
  ),
});

export const SCALABLE_COMMAND_DEFINITIONS = {
  SCALABLE_TOPIC_LOOKUP: {
    number: 70,
    body: messageType('SCALABLE_TOPIC_LOOKUP', {
      watchId: required(1, long),
      topic: required(2, string),
      /** True when absent. */
      createIfMissing: optional(3, bool),
    }),
  },
  /** The answer to SCALABLE_TOPIC_LOOKUP, and every later change. */
  SCALABLE_TOPIC_UPDATE: {
    number: 71,
    body: messageType('SCALABLE_TOPIC_UPDATE', {
      watchId: required(1, long),
      layout: optional(2, SCALABLE_TOPIC_LAYOUT),
      error: optional(3, int32),
      message: optional(4, string),
      resolvedTopicName: optional(5, string),
    }),
  },
  SCALABLE_TOPIC_CLOSE: { number: 72, body: messageType('SCALABLE_TOPIC_CLOSE', { watchId: required(1, long) }) },
  /** Joins a consumer group, which registers its subscription with the topic. */
  SCALABLE_TOPIC_SUBSCRIBE: {
    number: 73,
    body: messageType('SCALABLE_TOPIC_SUBSCRIBE', {
      requestId: required(1, requestId),
      topic: required(2, string),
      subscription: required(3, string),
      consumerName: required(4, string),
      consumerId: required(5, long),
      /** 0 stream, 1 checkpoint. */
      consumerType: required(6, int32),
    }),
  },
  SCALABLE_TOPIC_SUBSCRIBE_RESPONSE: {
    number: 74,
    body: messageType('SCALABLE_TOPIC_SUBSCRIBE_RESPONSE', {
      requestId: required(1, requestId),
      error: optional(2, int32),
      message: optional(3, string),
    }),
  },
  WATCH_TC_ASSIGNMENTS: { number: 79, body: messageType('WATCH_TC_ASSIGNMENTS', { watchId: required(1, long) }) },
  WATCH_TC_ASSIGNMENTS_UPDATE: {
    number: 80,
    body: messageType('WATCH_TC_ASSIGNMENTS_UPDATE', {
      watchId: required(1, long),
      snapshot: optional(2, COORDINATOR_ASSIGNMENTS),
      error: optional(3, int32),
      message: optional(4, string),
    }),
  },
  WATCH_TC_ASSIGNMENTS_CLOSE: {
    number: 81,
    body: messageType('WATCH_TC_ASSIGNMENTS_CLOSE', { watchId: required(1, long) }),
  },
} as const;
