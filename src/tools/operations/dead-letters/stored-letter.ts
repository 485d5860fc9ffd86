// Interprets the properties of a dead letter, whichever client wrote it. Fields are computed on demand to keep scans fast.
import { unreadableLetterText } from '../../../core/base/released-texts.js';
import { ENTRY_METADATA_PROPERTY } from '../../../core/message/unreadable-properties.js';
import {
  ATTEMPT_PROPERTY,
  CAUSE_PROPERTY,
  FINGERPRINT_PROPERTY,
  HANDLER_PROPERTY,
  LAST_FAILURE_TIME_PROPERTY,
  REASON_PROPERTY,
  STACK_PROPERTY,
  SUBSCRIPTION_PROPERTY,
} from '../../../core/outcome/failure-properties.js';
import { formatMessageId } from '../../../core/message/message-id.js';
import { keyAsString } from '../../../core/message/message-key.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import {
  ESTIMATED_TIME_PROPERTY,
  FIRST_PUBLISH_TIME_PROPERTY,
  REDRIVEN_FROM_PROPERTY,
  findByOrigin,
  readOrigin,
  type MessageOrigin,
} from '../../../core/message/origin.js';
import { copyProperties, type MessageProperties } from '../../../core/message/properties.js';
import { SCHEMA_PROPERTY } from '../../../core/message/schemas/schema-info.js';
import { deadLetterTopicName, withoutPartition } from '../../../core/message/topic-name.js';
import { subscribesTo } from '../../../core/message/topic-pattern.js';
import {
  DEAD_LETTER_PROPERTIES,
  MOVE_AND_IMPORT_PROPERTIES,
  SOURCE_ID_PROPERTY,
  SOURCE_TOPIC_PROPERTY,
} from '../../../core/outcome/dead-letter.js';
import { redactText, type Redact } from '../../../core/outcome/redaction.js';
import { combineRedactRules } from '../../../reporting/redact-rules.js';
import { REDRIVE_COUNT_PROPERTY, readRedriveCount } from '../../../core/outcome/redrive-count.js';
import { readRetryLetter } from '../../../core/outcome/retry-letter.js';
import type { PayloadReader } from '../../../handlers/base/payload.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import { computeGroupFingerprint } from './fingerprint.js';
import { readMovedLetterInfo } from './moved-letters.js';
import type { DeadLetterQueue } from './queues.js';
import type { DeadLetter } from './types.js';
import { traceIdOf } from '../trace-id.js';
import { maskText } from '../mask-text.js';

const MAX_SUMMARY_LENGTH = 300;
const PROPERTIES_DROPPED_ON_REDRIVE: ReadonlySet<string> = new Set([
  ...DEAD_LETTER_PROPERTIES,
  ...MOVE_AND_IMPORT_PROPERTIES,
  SCHEMA_PROPERTY,
  REDRIVEN_FROM_PROPERTY,
]);

/**
 * Each subscription of a shared topic holds a copy of every letter.
 * - `own`: this copy accounts for the letter.
 * - `spare`: no handler owns the letter, so this copy accounts for it if the own copy is gone.
 * - `leftover`: another handler's letter. It is not listed, but it is kept, because a change of the config may claim it.
 * - `foreign`: the letter was moved for another subscription, and no change of the config makes it this one's.
 */
export type LetterStanding = 'own' | 'spare' | 'leftover' | 'foreign';

export class StoredLetter {
  readonly message: ReceivedMessage;
  readonly queue: DeadLetterQueue;
  /** The handler that failed, if the application has it. */
  readonly handlerPlan: HandlerPlan | undefined;

  constructor(message: ReceivedMessage, queue: DeadLetterQueue) {
    this.message = message;
    this.queue = queue;
    this.handlerPlan = this.#findPlan();
  }

  /** Decides whose the letter is. Every list, count and removal goes by this. */
  get standing(): LetterStanding {
    const movedFor = readMovedLetterInfo(this.message)?.subscription;
    if (movedFor !== undefined) return movedFor === this.queue.subscription ? 'own' : 'foreign';
    const { ownerPlan } = this;
    if (this.queue.ownsLettersOf(ownerPlan)) return 'own';
    return ownerPlan === undefined ? 'spare' : 'leftover';
  }

  /** Like `handlerPlan`, but also finds a handler whose subscription was renamed. */
  get ownerPlan(): HandlerPlan | undefined {
    const handler = this.message.properties[HANDLER_PROPERTY];
    return this.handlerPlan ?? this.queue.plans.find(({ name }) => name === handler);
  }

  get id(): string {
    return readMovedLetterInfo(this.message)?.id ?? formatMessageId(this.message.id);
  }

  /** The current name, if the handler was renamed. */
  get handler(): string | undefined {
    return this.handlerPlan?.name ?? this.message.properties[HANDLER_PROPERTY];
  }

  get subscription(): string | undefined {
    const recorded = this.#recordedSubscription ?? this.handlerPlan?.spec.subscription;
    if (recorded !== undefined) return recorded;
    const { topic } = this.queue;
    const prefix = `${this.originTopic}-`;
    return topic.startsWith(prefix) && topic.endsWith('-DLQ') ? topic.slice(prefix.length, -'-DLQ'.length) : undefined;
  }

  get cause(): string {
    return this.message.properties[CAUSE_PROPERTY] ?? 'unknown';
  }

  get fingerprint(): string {
    return computeGroupFingerprint(this.message.properties);
  }

  get storedFingerprint(): string | undefined {
    return this.message.properties[FINGERPRINT_PROPERTY];
  }

  get reason(): string | undefined {
    return this.message.properties[REASON_PROPERTY];
  }

  get key(): string | undefined {
    return keyAsString(this.message.key);
  }

  get failedAtMs(): number {
    return Date.parse(this.message.properties[LAST_FAILURE_TIME_PROPERTY] ?? '') || this.message.publishTimeMs;
  }

  /** The id that the handler saw. Its stores take two messages with the same id for one. */
  get originId(): string {
    const { properties } = this.message;
    const recordedTopic = this.#recordedTopic;
    // An older letter has only the id on its first topic, which other letters may share.
    if (recordedTopic !== undefined && recordedTopic !== this.originTopic) return this.id;
    return properties[SOURCE_ID_PROPERTY] ?? properties['ORIGIN_MESSAGE_ID'] ?? this.id;
  }

  /** The topic that the handler read. `REAL_TOPIC` names an earlier one if the message was dead-lettered before. */
  get originTopic(): string | undefined {
    const { handlerPlan } = this;
    const recorded = this.#recordedTopic;
    if (handlerPlan === undefined || (recorded !== undefined && consumesTopic(handlerPlan, recorded))) return recorded;
    const [only, other] = this.#sourceTopicsOf(handlerPlan);
    if (only === undefined || other !== undefined) return recorded;
    // A topic with a custom name may also hold the letters of another deployment of the same handler.
    const isDedicated = this.queue.topic === deadLetterTopicName(only, handlerPlan.spec.subscription);
    return isDedicated || recorded === undefined ? withoutPartition(only) : recorded;
  }

  /** The origin of a redriven copy. */
  get origin(): MessageOrigin {
    const { originId, originTopic } = this;
    return { originId, originTopic, originSegment: readOrigin(this.message).originSegment };
  }

  /** Undefined unless the handler reads the original topic. */
  get payloadReader(): PayloadReader | undefined {
    const { handlerPlan, originTopic } = this;
    const named = handlerPlan && findByOrigin(handlerPlan.readers, this.origin);
    const isForeign =
      handlerPlan !== undefined && originTopic !== undefined && !consumesTopic(handlerPlan, originTopic);
    return named ?? (isForeign ? undefined : handlerPlan?.patternReader);
  }

  /** Why the payload is not the one that the producer sent. */
  get unreadableReason(): string | undefined {
    const { unreadable, properties } = this.message;
    if (unreadable !== undefined) return unreadableLetterText(unreadable);
    if (properties[ENTRY_METADATA_PROPERTY] === undefined) return undefined;
    return 'the letter holds a raw entry that the worker could not read; export it to recover the message';
  }

  get redactRule(): Redact | undefined {
    return this.queue.redactRule;
  }

  /** The handler's `redact`. If the handler is unknown, that of every handler of the topic. */
  get ownRedactRule(): Redact | undefined {
    const plans = this.handlerPlan === undefined ? this.queue.plans : [this.handlerPlan];
    return combineRedactRules(plans.map(({ redact }) => redact));
  }

  /** A text from the letter, for display. Redacts first, because a pattern might not match a secret that was cut. */
  redactAndTruncate(text: string, maxLength: number = MAX_SUMMARY_LENGTH): string {
    return truncateLetterText(maskText(text, this.redactRule), maxLength);
  }

  /** The fingerprint for display. A letter may be older than the handler's `redact`. */
  get redactedFingerprint(): string {
    const { reason, redactRule, message } = this;
    const redacted = reason && maskText(reason, redactRule);
    if (redacted === undefined || redacted === reason) return redactText(this.fingerprint, redactRule);
    return redactText(computeGroupFingerprint({ ...message.properties, [REASON_PROPERTY]: redacted }), redactRule);
  }

  toLetterMetadata(): Omit<DeadLetter, 'payload' | 'payloadError' | 'schema'> {
    const { id, originTopic, handler, subscription, cause, fingerprint, reason, failedAtMs, key } = this;
    const { properties, orderingKey, eventTimeMs, payload } = this.message;
    return {
      id,
      topic: this.queue.topic,
      originTopic,
      originId: properties[SOURCE_ID_PROPERTY] ?? properties['ORIGIN_MESSAGE_ID'],
      handler,
      subscription,
      cause,
      fingerprint,
      reason,
      stack: properties[STACK_PROPERTY],
      attempts: Number(properties[ATTEMPT_PROPERTY]) || undefined,
      redrives: readRedriveCount(properties),
      failedAtMs,
      traceId: traceIdOf(properties),
      key,
      orderingKey,
      eventTimeMs,
      properties,
      bytes: payload && Buffer.from(payload),
    };
  }

  /** The original properties and the trace context, with the redrive count raised and no attempt count. */
  redriveProperties(): MessageProperties {
    const properties = copyProperties(undefined);
    const { letter, properties: originals } = readRetryLetter(this.message);
    for (const [name, value] of Object.entries(originals)) {
      if (!PROPERTIES_DROPPED_ON_REDRIVE.has(name)) properties[name] = value;
    }
    properties[REDRIVE_COUNT_PROPERTY] = String(readRedriveCount(properties) + 1);
    if (letter.isTimeEstimated || properties[FIRST_PUBLISH_TIME_PROPERTY] === undefined) {
      properties[FIRST_PUBLISH_TIME_PROPERTY] ??= String(this.message.publishTimeMs);
      properties[ESTIMATED_TIME_PROPERTY] = 'true';
    }
    return properties;
  }

  get #recordedTopic(): string | undefined {
    const { message } = this;
    const source = message.properties[SOURCE_TOPIC_PROPERTY];
    const recorded = source === undefined ? message : { ...message, properties: { REAL_TOPIC: source } };
    return readOrigin(recorded).originTopic;
  }

  get #recordedSubscription(): string | undefined {
    const { properties } = this.message;
    return properties[SUBSCRIPTION_PROPERTY] ?? properties['REAL_SUBSCRIPTION'];
  }

  #sourceTopicsOf({ spec, deadLetterTopic }: HandlerPlan): readonly string[] {
    const { topic } = this.queue;
    const suffix = deadLetterTopicName('', spec.subscription);
    const namesake = topic.slice(0, -suffix.length);
    // A pattern lists no topics, but a default dead letter topic is named after its source.
    const isMatched = spec.pattern !== undefined && topic.endsWith(suffix) && subscribesTo(spec, namesake);
    return (isMatched ? [namesake] : spec.topics).filter((source) => deadLetterTopic(source) === topic);
  }

  /** Returns undefined if the letter is ambiguous, so that it never reaches a subscription that did not fail. */
  #findPlan(): HandlerPlan | undefined {
    const { plans, topic } = this.queue;
    const subscription = this.#recordedSubscription;
    const handler = this.message.properties[HANDLER_PROPERTY];
    const named = plans.find(({ name, spec }) => name === handler && spec.subscription === subscription);
    if (named !== undefined || plans.length === 0) return named;
    const origin = this.#recordedTopic;
    const candidates = plans.filter((plan) => {
      if (subscription !== undefined && subscription !== plan.spec.subscription) return false;
      if (origin === undefined) return this.#sourceTopicsOf(plan).length > 0;
      return consumesTopic(plan, origin) && (subscription !== undefined || plan.deadLetterTopic(origin) === topic);
    });
    return candidates.length === 1 ? candidates[0] : undefined;
  }
}

export function consumesTopic({ spec }: HandlerPlan, topic: string): boolean {
  return subscribesTo(spec, topic) || spec.topics.some((source) => withoutPartition(source) === topic);
}

/** Whether a letter is listed, given the best copy that any subscription still holds. */
export function isListed({ standing }: StoredLetter): boolean {
  return standing === 'own' || standing === 'spare';
}

export function truncateLetterText(text: string, maxLength: number = MAX_SUMMARY_LENGTH): string {
  return text.length > maxLength ? `${text.slice(0, maxLength)}…` : text;
}
