// Attribute names from OpenTelemetry's messaging conventions, defined here because the official package advises against
// importing unstable names. Names under `pulsework.` are specific to this library.

/** Used by v1.44, the Java agent and client, and kafkajs. */
export const MESSAGING_SYSTEM = 'messaging.system';
/** v1.45 renamed it. */
export const MESSAGING_SYSTEM_NAME = 'messaging.system.name';
export const MESSAGING_SYSTEM_VALUE_PULSAR = 'pulsar';
export const OPERATION_NAME = 'messaging.operation.name';
export const OPERATION_TYPE = 'messaging.operation.type';
export const DESTINATION_NAME = 'messaging.destination.name';
export const DESTINATION_TEMPLATE = 'messaging.destination.template';
export const DESTINATION_PARTITION_ID = 'messaging.destination.partition.id';
export const SUBSCRIPTION_NAME = 'messaging.destination.subscription.name';
export const MESSAGE_ID = 'messaging.message.id';
export const CONVERSATION_ID = 'messaging.message.conversation_id';
export const BODY_SIZE = 'messaging.message.body.size';
export const BATCH_MESSAGE_COUNT = 'messaging.batch.message_count';
export const ERROR_TYPE = 'error.type';
export const SERVER_ADDRESS = 'server.address';
export const SERVER_PORT = 'server.port';
/** Matches Pulsar's Java client (PIP-446), so that one query covers both. */
export const ACKNOWLEDGMENT_TYPE = 'messaging.pulsar.acknowledgment.type';

export const HANDLER = 'pulsework.handler';
export const BROADCAST = 'pulsework.broadcast';
export const TABLES = 'pulsework.tables';
export const EVENT_TYPE = 'pulsework.event_type';
export const METHOD = 'pulsework.method';
export const ATTEMPT = 'pulsework.attempt';
export const REDELIVERY_COUNT = 'pulsework.redelivery_count';
export const OUTCOME = 'pulsework.outcome';
export const SETTLEMENT = 'pulsework.settlement';
export const SETTLEMENT_CALL = 'pulsework.settlement.call';
export const STRATEGY = 'pulsework.redelivery.strategy';
export const DELAY_MS = 'pulsework.delay_ms';
export const DEAD_LETTER_CAUSE = 'pulsework.dead_letter.cause';
export const PUBLISH_KIND = 'pulsework.publish.kind';
export const RUN_DROPPED = 'pulsework.dropped';
export const SPAN_UNFINISHED_AT_CLOSE = 'pulsework.unfinished';
export const PAUSE_REASON = 'pulsework.pause.reason';
export const STALL_KIND = 'pulsework.stall.kind';
export const OUTBOX_STORE = 'pulsework.outbox.store';

/** Replaces values beyond a cardinality limit. */
export const CARDINALITY_OVERFLOW_VALUE = '_other';
/** The conventions' overflow value for error types. */
export const OVERFLOW_ERROR_TYPE = '_OTHER';

/** Seconds; the conventions advise these for every messaging duration. */
export const MESSAGING_DURATION_BUCKETS: readonly number[] = [
  0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10,
];
