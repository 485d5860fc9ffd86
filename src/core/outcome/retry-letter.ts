// Builds and reads retry letters: the original message, its attempt count and its due time. Property names match the
// Java client (D-21), so each can read the other's letters.
import { DELIVER_AT_PROPERTY } from '../message/deliver-at.js';
import { copyForRepublish, type EncodedMessage, type ReceivedMessage } from '../message/message.js';
import {
  ESTIMATED_TIME_PROPERTY,
  FIRST_FAILURE_TIME_PROPERTY,
  ORIGIN_SEGMENT_PROPERTY,
  PUBLISH_TIME_PROPERTY,
  firstPublishTimeOf,
  originOf,
  originProperties,
  parseNaturalNumber,
  readOrigin,
  type MessageOrigin,
  type MessageWithOrigin,
} from '../message/origin.js';
import { copyProperties, type MessageProperties } from '../message/properties.js';
import { ATTEMPT_PROPERTY } from './failure-properties.js';

/** Metadata read from a retry letter. */
export interface RetryLetter extends MessageOrigin {
  /** The subscription whose handler failed, if recorded. */
  readonly subscription?: string | undefined;
  /** Set if another client wrote the letter. Java keeps the origin and the subscription that a message already has. */
  readonly isFromOtherClient?: true | undefined;
  /** Deliveries to a handler that failed so far. */
  readonly attempts: number;
  /** Number of times the message was republished. */
  readonly republished: number;
  /** Earliest time of the next run, in epoch milliseconds; 0 if not recorded. */
  readonly dueMs: number;
}

export interface RetryDetails {
  readonly subscription?: string | undefined;
  /** Failed deliveries so far. */
  readonly failedAttemptCount: number;
  readonly delayMs: number;
  /** Epoch milliseconds. */
  readonly now: number;
  readonly firstFailureMs: number | undefined;
}

const REPUBLISHED_PROPERTY = 'pulsework-republished';
const NOT_BEFORE_PROPERTY = 'pulsework-not-before';

/** Added to each letter and removed before the handler sees it. */
const RETRY_LETTER_PROPERTIES = [
  'REAL_TOPIC',
  'ORIGIN_MESSAGE_ID',
  'ORIGIN_MESSAGE_IDY_TIME',
  'REAL_SUBSCRIPTION',
  'RECONSUMETIMES',
  'DELAY_TIME',
  ATTEMPT_PROPERTY,
  REPUBLISHED_PROPERTY,
  NOT_BEFORE_PROPERTY,
  FIRST_FAILURE_TIME_PROPERTY,
  DELIVER_AT_PROPERTY,
  ORIGIN_SEGMENT_PROPERTY,
  PUBLISH_TIME_PROPERTY,
  ESTIMATED_TIME_PROPERTY,
] as const;

/** Prefix that preserves original properties with conflicting names, as on a replayed dead letter. */
const ORIGINAL_PROPERTY_PREFIX = 'pulsework-original.';

/** Builds the message for the retry topic. @param letter its metadata, if it arrived as a retry letter. */
export function buildRetryLetterMessage(
  message: MessageWithOrigin,
  letter: RetryLetter | undefined,
  facts: RetryDetails,
): EncodedMessage {
  const properties = copyProperties(message.properties);
  for (const name of RETRY_LETTER_PROPERTIES) {
    const original = properties[name];
    if (original !== undefined) properties[ORIGINAL_PROPERTY_PREFIX + name] = original;
    // oxlint-disable-next-line typescript/no-dynamic-delete -- a set without prototype, used as a map
    delete properties[name];
  }
  // Readers expect integers, and a handler may pass any number to `retryAfter` or `defer`.
  const delayMs = Math.ceil(facts.delayMs);
  const dueMs = facts.now + delayMs;
  const origin = { ...originOf({ ...message, letter }), firstFailureMs: facts.firstFailureMs };
  Object.assign(properties, originProperties(origin));
  if (firstPublishTimeOf({ ...message, letter }) === undefined) properties[ESTIMATED_TIME_PROPERTY] = 'true';
  if (facts.subscription !== undefined) properties['REAL_SUBSCRIPTION'] = facts.subscription;
  const republished = String((letter?.republished ?? 0) + 1);
  properties['RECONSUMETIMES'] = republished;
  properties[REPUBLISHED_PROPERTY] = republished;
  properties['DELAY_TIME'] = String(delayMs);
  properties[ATTEMPT_PROPERTY] = String(facts.failedAttemptCount);
  properties[NOT_BEFORE_PROPERTY] = String(dueMs);
  return { ...copyForRepublish(message, properties), deliverAtMs: dueMs };
}

/** The properties for a copy of a letter that is due at once. The official client stores the time in a second property. */
export function dueRetryLetterProperties(stored: MessageProperties): MessageProperties {
  const properties = copyProperties(stored);
  properties[NOT_BEFORE_PROPERTY] = '0';
  Reflect.deleteProperty(properties, DELIVER_AT_PROPERTY);
  return properties;
}

/** Reads retry metadata and restores the original properties. Tolerates missing and invalid values. */
export function readRetryLetter(message: ReceivedMessage): {
  readonly letter: RetryLetter;
  readonly properties: MessageProperties;
} {
  const stored = message.properties;
  const republished = parseCount(stored['RECONSUMETIMES']);
  const retriesByOtherClients = Math.max(0, republished - parseCount(stored[REPUBLISHED_PROPERTY]));
  const letter = {
    ...readOrigin(message),
    isTimeEstimated: ESTIMATED_TIME_PROPERTY in stored || undefined,
    subscription: stored['REAL_SUBSCRIPTION'],
    isFromOtherClient: retriesByOtherClients > 0 || undefined,
    // Add the retries made by Java clients, which update only RECONSUMETIMES. Our own letters may be deferrals.
    attempts: parseCount(stored[ATTEMPT_PROPERTY]) + retriesByOtherClients,
    republished,
    dueMs: parseCount(stored[NOT_BEFORE_PROPERTY]),
  };
  return { letter, properties: originalProperties(stored) };
}

function originalProperties(stored: MessageProperties): MessageProperties {
  const properties = copyProperties(stored);
  for (const name of RETRY_LETTER_PROPERTIES) {
    // oxlint-disable-next-line typescript/no-dynamic-delete -- a set without prototype, used as a map
    delete properties[name];
  }
  for (const name of RETRY_LETTER_PROPERTIES) {
    const original = properties[ORIGINAL_PROPERTY_PREFIX + name];
    if (original !== undefined) properties[name] = original;
    // oxlint-disable-next-line typescript/no-dynamic-delete -- a set without prototype, used as a map
    delete properties[ORIGINAL_PROPERTY_PREFIX + name];
  }
  return properties;
}

/** Parses a non-negative integer. Returns 0 for anything else. */
function parseCount(text: string | undefined): number {
  return parseNaturalNumber(text) ?? 0;
}
