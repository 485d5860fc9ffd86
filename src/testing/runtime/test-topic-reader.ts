// Exposes outcomes, dead letters and messages to tests, decoded with the codecs of their handlers.
import { decodeMessage, jsonCodec, type Codec, type EncodedPayload } from '../../core/message/codec.js';
import {
  ATTEMPT_PROPERTY,
  CAUSE_PROPERTY,
  HANDLER_PROPERTY,
  REASON_PROPERTY,
} from '../../core/outcome/failure-properties.js';
import type { DeadLetterCause } from '../../core/outcome/failure-report.js';
import { ConfigurationError } from '../../core/base/errors.js';
import type { EncodedMessage, MessageKey } from '../../core/message/message.js';
import { parseMessageId } from '../../core/message/message-id.js';
import type { MessageProperties } from '../../core/message/properties.js';
import { partitionName } from '../../core/message/topic-name.js';
import { subscribesTo } from '../../core/message/topic-pattern.js';
import type { SettlementReport } from '../../ports/telemetry.js';
import type { HandlerPlan } from '../../handlers/plan/handler-plan.js';
import type { RecordedMessage, RecordingBrokerStore } from './recording-broker-store.js';

/** The settlement report of one delivery, with the delivered message. */
export interface TestOutcome extends SettlementReport {
  /** The decoded payload before schema validation, or a string if decoding fails. Undefined if nothing was stored. */
  readonly payload: unknown;
}

export interface TestMessage {
  /** The decoded payload before schema validation, or a string if decoding fails. */
  readonly payload: unknown;
  readonly key: MessageKey | undefined;
  readonly properties: MessageProperties;
}

/** A dead-lettered message. Its `properties` are those of the original message. */
export interface TestDeadLetter extends TestMessage {
  readonly reason: string;
  readonly cause: DeadLetterCause;
  /** Deliveries to the handler, the last one included. */
  readonly attempts: number;
  readonly handler: string;
  /** All properties of the dead letter: the original ones plus the failure details. */
  readonly letterProperties: MessageProperties;
}

export class TestTopicReader {
  readonly #handlerPlans: readonly HandlerPlan[];
  readonly #recordingStore: RecordingBrokerStore;
  readonly #workflowOutputs: readonly string[];

  constructor(
    handlerPlans: readonly HandlerPlan[],
    workflowOutputs: readonly string[],
    recordingStore: RecordingBrokerStore,
  ) {
    this.#workflowOutputs = workflowOutputs;
    this.#handlerPlans = handlerPlans;
    this.#recordingStore = recordingStore;
  }

  toTestOutcome(report: SettlementReport): TestOutcome {
    const message = this.#recordingStore.findMessage(report.id);
    return { ...report, payload: message && decodePayloadOrText(message, this.codecOf(report.topic)) };
  }

  /** @param topic The full topic name, as in the methods below. @throws ConfigurationError */
  readDeadLetters(topic: string): readonly TestDeadLetter[] {
    const plans = this.#handlersOf(topic);
    if (plans.length === 0) throw this.#unknownTopicError('deadLetters', topic, 'no handler listens to it');
    const letterTopics = new Set(plans.map(({ deadLetterTopic }) => deadLetterTopic(topic)));
    const letters = [...letterTopics].flatMap((name) => this.#recordingStore.messagesOf(name) ?? []);
    return letters
      .filter(({ properties }) => plans.some((plan) => isDeadLetterFrom(properties, plan, topic)))
      .toSorted((a, b) => a.storageOrder - b.storageOrder)
      .map((letter) => this.#toTestDeadLetter(topic, letter));
  }

  /** @param codec The topic's codec, if the test supplied one. @throws ConfigurationError */
  readPublishedMessages(topic: string, codec: Codec | undefined): readonly TestMessage[] {
    const messages = this.#recordingStore.messagesOf(topic);
    const declared =
      this.#workflowOutputs.includes(topic) || this.#handlerPlans.some(({ publishes }) => publishes?.has(topic));
    if (messages === undefined && !declared && this.#handlersOf(topic).length === 0) {
      throw this.#unknownTopicError(
        'published',
        topic,
        'nothing was published to it and no handler subscribes or publishes to it',
      );
    }
    return (messages ?? []).map(({ payload, key, schema, properties }) => ({
      payload: decodePayloadOrText({ payload, key, schema }, codec ?? this.codecOf(topic)),
      key,
      properties,
    }));
  }

  /** The codec of a handler that subscribes to the topic, or JSON. */
  codecOf(topic: string): Codec {
    const [plan] = this.#handlersOf(topic);
    return (plan?.readers.get(topic) ?? plan?.patternReader)?.codec ?? jsonCodec;
  }

  #toTestDeadLetter(topic: string, letter: RecordedMessage): TestDeadLetter {
    const { properties } = letter;
    return {
      payload: decodePayloadOrText(letter, this.codecOf(topic)),
      key: letter.key,
      properties: (this.#findOriginalMessage(properties) ?? letter).properties,
      reason: properties[REASON_PROPERTY] ?? '',
      cause: properties[CAUSE_PROPERTY] as DeadLetterCause,
      attempts: Number(properties[ATTEMPT_PROPERTY]),
      handler: properties[HANDLER_PROPERTY] ?? '',
      letterProperties: properties,
    };
  }

  /** The original of a retry or dead-letter message. Undefined if its origin properties do not identify one. */
  #findOriginalMessage(properties: MessageProperties): EncodedMessage | undefined {
    const { ORIGIN_MESSAGE_ID: origin, REAL_TOPIC: topic } = properties;
    if (origin === undefined || topic === undefined || !/^\d+:\d+:-?\d+/.test(origin)) return undefined;
    const id = parseMessageId(origin);
    return this.#recordingStore.findMessage({
      ...id,
      topic: id.partition < 0 ? topic : partitionName(topic, id.partition),
    });
  }

  #handlersOf(topic: string): readonly HandlerPlan[] {
    return this.#handlerPlans.filter(({ spec }) => subscribesTo(spec, topic));
  }

  #unknownTopicError(method: string, topic: string, why: string): ConfigurationError {
    const known = this.#handlerPlans.flatMap(({ spec }) =>
      spec.pattern === undefined ? spec.topics : [String(spec.pattern)],
    );
    const listened = [...new Set(known)].join(', ');
    return new ConfigurationError([`${method}: topic "${topic}": ${why}; handlers listen to ${listened}`]);
  }
}

/** Filters dead letters by origin, because several handlers or source topics may share a dead letter topic. */
function isDeadLetterFrom(properties: MessageProperties, { name, spec }: HandlerPlan, topic: string): boolean {
  const from = properties['REAL_TOPIC'] ?? topic;
  return properties[HANDLER_PROPERTY] === name && (from === topic || !subscribesTo(spec, from));
}

function decodePayloadOrText({ payload, key, schema }: EncodedPayload, codec: Codec): unknown {
  try {
    // Decode a copy, so that a test cannot modify the broker's data.
    return decodeMessage(codec, { payload: payload?.slice() ?? null, key, schema });
  } catch {
    return payload && new TextDecoder().decode(payload);
  }
}
