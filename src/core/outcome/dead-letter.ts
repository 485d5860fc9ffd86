// Builds a dead letter from the original message, its origin and the failure. DeadLetterPublisher sends it.
import { ENCRYPTED_REASON_PLACEHOLDER } from '../base/released-texts.js';
import {
  formatCauseChain,
  truncateStack,
  truncateErrorText,
  errorMessage,
  errorName,
  errorStack,
  failureFingerprint,
  redactorFor,
  type DeadLetterCause,
  type Failure,
} from './failure-report.js';
import { bytesWithoutProperties, propertyBytes } from '../message/message-bytes.js';
import { copyForRepublish, type EncodedMessage, type ReceivedMessage } from '../message/message.js';
import { copyProperties } from '../message/properties.js';
import type { Redact } from './redaction.js';
import {
  ESTIMATED_TIME_PROPERTY,
  FIRST_FAILURE_TIME_PROPERTY,
  FIRST_PUBLISH_TIME_PROPERTY,
  ORIGIN_SEGMENT_PROPERTY,
  firstPublishTimeOf,
  type MessageOrigin,
  type MessageWithOrigin,
} from '../message/origin.js';
import { truncateToBytes } from '../base/text.js';
import { VERSION } from '../base/version.js';
import { CHUNK_SIZES_PROPERTY, ENTRY_METADATA_PROPERTY } from '../message/unreadable-properties.js';
import {
  ATTEMPT_PROPERTY,
  CAUSE_CHAIN_PROPERTY,
  CAUSE_PROPERTY,
  DEAD_LETTER_VERSION_PROPERTY,
  ERROR_MESSAGE_PROPERTY,
  ERROR_NAME_PROPERTY,
  FINGERPRINT_PROPERTY,
  HANDLER_PROPERTY,
  HOST_PROPERTY,
  LAST_FAILURE_TIME_PROPERTY,
  PROCESS_ID_PROPERTY,
  REASON_PROPERTY,
  STACK_PROPERTY,
  SUBSCRIPTION_PROPERTY,
  VERSION_PROPERTY,
} from './failure-properties.js';

export interface DeadLetterDetails extends MessageOrigin {
  readonly originTopic: string;
  readonly cause: DeadLetterCause;
  readonly failure: Failure;
  readonly handler: string;
  readonly subscription: string;
  /** Deliveries to the handler so far, this one included. */
  readonly attempt: number;
  /** Epoch milliseconds. */
  readonly firstFailureMs: number;
  readonly lastFailureMs: number;
  readonly host: string;
  readonly processId: number;
  readonly redact: Redact | undefined;
  /** The broker's size limit for payload and properties together. */
  readonly maxMessageBytes: number;
}

/** Version of the property set below; readers should ignore properties they do not know. */
export const DEAD_LETTER_VERSION = '1';

/** A longer chain would not help with diagnosis. */
const MAX_CAUSE_CHAIN_BYTES = 4 * 1024;

/** The topic and the id that the handler saw, if the message already had the origin of an earlier letter. */
export const SOURCE_TOPIC_PROPERTY = 'pulsework-source-topic';
export const SOURCE_ID_PROPERTY = 'pulsework-source-id';

/** Properties to drop from an oversized letter, least important first. The original and the essential ones follow. */
const PROPERTY_DROP_ORDER = [
  STACK_PROPERTY,
  CAUSE_CHAIN_PROPERTY,
  VERSION_PROPERTY,
  PROCESS_ID_PROPERTY,
  HOST_PROPERTY,
  FINGERPRINT_PROPERTY,
  FIRST_FAILURE_TIME_PROPERTY,
  LAST_FAILURE_TIME_PROPERTY,
  ERROR_MESSAGE_PROPERTY,
  ERROR_NAME_PROPERTY,
  SUBSCRIPTION_PROPERTY,
  HANDLER_PROPERTY,
  REASON_PROPERTY,
  ATTEMPT_PROPERTY,
  ORIGIN_SEGMENT_PROPERTY,
  SOURCE_ID_PROPERTY,
  SOURCE_TOPIC_PROPERTY,
] as const;

/** Dropped only as a last resort, so that the broker still accepts a payload at its size limit. */
const ESSENTIAL_PROPERTIES = [DEAD_LETTER_VERSION_PROPERTY, 'ORIGIN_MESSAGE_ID', 'REAL_TOPIC', CAUSE_PROPERTY];

/** Every property that a dead letter adds to the original ones. */
export const DEAD_LETTER_PROPERTIES: readonly string[] = [...PROPERTY_DROP_ORDER, ...ESSENTIAL_PROPERTIES];

/** Set on a letter that an operation published again: its first id, and the only subscription that it is meant for. */
export const MOVED_FROM_ID_PROPERTY = 'pulsework-moved-from';
export const TARGET_SUBSCRIPTION_PROPERTY = 'pulsework-moved-for';
/** Holds the exported id of a letter that was imported under a new id. */
export const IMPORTED_FROM_PROPERTY = 'pulsework-imported-from';
export const MOVE_AND_IMPORT_PROPERTIES: readonly string[] = [
  MOVED_FROM_ID_PROPERTY,
  TARGET_SUBSCRIPTION_PROPERTY,
  IMPORTED_FROM_PROPERTY,
];

/** The properties that describe a raw entry which the client could not read. */
const UNREADABLE_ENTRY_PROPERTIES = [ENTRY_METADATA_PROPERTY, CHUNK_SIZES_PROPERTY];

const ENCRYPTED_MESSAGE_FAILURE: Failure = { reason: ENCRYPTED_REASON_PLACEHOLDER, error: undefined };

/** The message to publish: original payload, key, ordering key, event time and properties, and the reasons. */
export function buildDeadLetterMessage(message: MessageWithOrigin, facts: DeadLetterDetails): EncodedMessage {
  const properties = copyProperties(message.properties);
  // Set by the first dead letter or retry letter of a message and kept by later ones, as Java does (D-11).
  properties['REAL_TOPIC'] ??= facts.originTopic;
  properties['ORIGIN_MESSAGE_ID'] ??= facts.originId;
  if (facts.publishTimeMs !== undefined) properties[FIRST_PUBLISH_TIME_PROPERTY] ??= String(facts.publishTimeMs);
  if (firstPublishTimeOf(message) === undefined) properties[ESTIMATED_TIME_PROPERTY] = 'true';
  // Internal properties of an earlier dead letter, or from a producer, would be taken for facts about this letter.
  const stale = [
    ...PROPERTY_DROP_ORDER,
    ...MOVE_AND_IMPORT_PROPERTIES,
    ...(message.unreadable === undefined ? UNREADABLE_ENTRY_PROPERTIES : []),
  ];
  // oxlint-disable-next-line typescript/no-dynamic-delete -- a set without prototype, used as a map
  for (const name of stale) delete properties[name];
  const originals = Object.keys(properties);
  if (properties['REAL_TOPIC'] !== facts.originTopic || properties['ORIGIN_MESSAGE_ID'] !== facts.originId) {
    Object.assign(properties, { [SOURCE_TOPIC_PROPERTY]: facts.originTopic, [SOURCE_ID_PROPERTY]: facts.originId });
  }
  Object.assign(
    properties,
    buildFailureProperties(
      message.producer?.encryptWith === undefined ? facts : { ...facts, failure: ENCRYPTED_MESSAGE_FAILURE },
    ),
  );
  dropPropertiesToFit(properties, originals, propertyByteBudget(message, facts.maxMessageBytes));
  return copyForRepublish(message, properties);
}

/**
 * Cutting properties cannot make an oversized payload fit, and an unreadable entry cannot be recovered without them. Such
 * letters are published in chunks if necessary, and every chunk carries the properties.
 */
function propertyByteBudget(message: ReceivedMessage, maxMessageBytes: number): number {
  const room = maxMessageBytes - bytesWithoutProperties(message);
  const mayBeChunked = message.unreadable !== undefined || (message.payload?.length ?? 0) > maxMessageBytes;
  return mayBeChunked ? Math.max(room, maxMessageBytes / 2) : room;
}

function buildFailureProperties(facts: DeadLetterDetails): Record<string, string> {
  const { error, reason } = facts.failure;
  const redacted = redactorFor(error, facts.redact);
  const truncated = (text: string): string => truncateErrorText(redacted(text));
  const common = {
    [DEAD_LETTER_VERSION_PROPERTY]: DEAD_LETTER_VERSION,
    [CAUSE_PROPERTY]: facts.cause,
    [REASON_PROPERTY]: truncated(reason),
    [FINGERPRINT_PROPERTY]: truncateErrorText(failureFingerprint(facts.failure, facts.redact)),
    [HANDLER_PROPERTY]: facts.handler,
    [SUBSCRIPTION_PROPERTY]: facts.subscription,
    [ATTEMPT_PROPERTY]: String(facts.attempt),
    [FIRST_FAILURE_TIME_PROPERTY]: isoTime(facts.firstFailureMs),
    [LAST_FAILURE_TIME_PROPERTY]: isoTime(facts.lastFailureMs),
    [HOST_PROPERTY]: facts.host,
    [PROCESS_ID_PROPERTY]: String(facts.processId),
    [VERSION_PROPERTY]: VERSION,
    ...(facts.originSegment !== undefined && { [ORIGIN_SEGMENT_PROPERTY]: String(facts.originSegment) }),
  };
  if (error === undefined) return common;
  const chain = formatCauseChain(error);
  return {
    ...common,
    [ERROR_NAME_PROPERTY]: truncated(errorName(error)),
    [ERROR_MESSAGE_PROPERTY]: truncated(errorMessage(error)),
    [STACK_PROPERTY]: truncateStack(redacted(errorStack(error))),
    ...(chain === '' ? {} : { [CAUSE_CHAIN_PROPERTY]: truncateToBytes(redacted(chain), MAX_CAUSE_CHAIN_BYTES) }),
  };
}

/** Drops properties until the rest fit: the optional ones, then the originals in reverse, then the essential ones. */
function dropPropertiesToFit(properties: Record<string, string>, originals: readonly string[], maxBytes: number): void {
  const sizeOf = (name: string): number => propertyBytes(name, properties[name] ?? '');
  let size = Object.keys(properties).reduce((sum, name) => sum + sizeOf(name), 0);
  const others = originals.filter((name) => !ESSENTIAL_PROPERTIES.includes(name)).toReversed();
  for (const name of [...PROPERTY_DROP_ORDER, ...others, ...ESSENTIAL_PROPERTIES]) {
    if (size <= maxBytes) return;
    if (properties[name] === undefined) continue;
    size -= sizeOf(name);
    // oxlint-disable-next-line typescript/no-dynamic-delete -- a set without prototype, used as a map
    delete properties[name];
  }
}

function isoTime(epochMs: number): string {
  return new Date(epochMs).toISOString();
}
