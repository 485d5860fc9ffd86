// Prepares and publishes a handler's outgoing messages. Adds an id that is stable across retries and the correlation
// id, and enforces `publishes`.
import { isPromise } from '../../core/base/async/is-promise.js';
import { PulseworkError, catchIfPromise, isPermanentError, toError } from '../../core/base/errors.js';
import { CORRELATION_ID_PROPERTY, MESSAGE_ID_PROPERTY } from '../../core/message/id-properties.js';
import type { EncodedMessage } from '../../core/message/message.js';
import type { OutgoingMessage } from '../../core/message/topic.js';
import { PreEncodedMessage } from '../../core/formats/recorded-outcome.js';
import { EVENT_TOPIC_PREFIX } from '../../core/formats/workflow-codec.js';
import { fullTopicName, localName } from '../../core/message/topic-name.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { RunObserver } from '../../ports/telemetry.js';
import type { Transaction } from '../../ports/transaction.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import { encodeMessageSyncIfPossible, type MessageCorrelationIds } from '../base/message-encoder.js';
import type { PendingPublish, PendingSettlement } from '../state/pending-settlement.js';
import type { TimedCalls } from '../base/timed-calls.js';
import { type PublishFailure, isOutage } from '../base/publish-failure.js';
import type { Publishers } from '../publish/publishers.js';
import { rememberRejectedReply, rememberStepReply } from './step-failure-reply.js';
import { outputIdPrefixOf } from '../base/output-ids.js';
import { replaySuffix } from '../base/replay-marks.js';

export class OutgoingMessagePublisher {
  readonly #plan: HandlerPlan;
  readonly #publishers: Publishers;
  readonly #toFullTopicName: (name: string) => string;
  readonly #clock: Clock;
  readonly #calls: TimedCalls;
  readonly #logger: Logger;
  /** False until a publish has succeeded, and again after a failure. */
  #isOutputAvailable = false;

  constructor(
    plan: HandlerPlan,
    parts: {
      readonly publishers: Publishers;
      readonly fullName: (name: string) => string;
      readonly clock: Clock;
      readonly calls: TimedCalls;
      readonly logger: Logger;
    },
  ) {
    this.#plan = plan;
    this.#publishers = parts.publishers;
    this.#toFullTopicName = parts.fullName;
    this.#clock = parts.clock;
    this.#calls = parts.calls;
    this.#logger = parts.logger;
  }

  /** Publishes the encoded messages that have no receipt yet, and waits for their receipts. */
  publish({ publishes = [], observer }: PendingSettlement): Promise<PublishFailure | undefined> {
    return this.#publishers.publishAll(publishes, observer);
  }

  /** Pipelines the messages of consecutive outcomes. Outside a transaction, a retry resumes from the first failure. */
  async publishInOrder(
    queue: readonly PendingSettlement[],
    transaction: Transaction | undefined,
  ): Promise<PublishFailure | undefined> {
    const outputs = queue.map(({ publishes = [] }) => publishes);
    if (transaction !== undefined) {
      for (const publish of outputs.flat()) publish.receipt = undefined;
      return this.#publishers.publishInOrder(outputs, undefined, { transaction });
    }
    const first = outputs.flat().find(({ receipt }) => receipt === undefined);
    if (first === undefined) return undefined;
    // An outage that ends in the middle of the pipeline would let later messages overtake, so one message tests the topic.
    const needsTest = queue.length > 1 && (!this.#isOutputAvailable || queue.some(({ failures }) => failures > 0));
    const failure =
      (needsTest ? await this.#publishers.publishAll([first], undefined) : undefined) ??
      (await this.#publishers.publishInOrder(outputs, undefined));
    this.#isOutputAvailable = failure === undefined;
    return failure;
  }

  /** Publishes the encoded messages in a transaction. Receipts from an earlier transaction are discarded. */
  publishIn(
    transaction: Transaction,
    { publishes = [], observer }: PendingSettlement,
  ): Promise<PublishFailure | undefined> {
    for (const publish of publishes) publish.receipt = undefined;
    return this.#publishers.publishAll(publishes, observer, { transaction });
  }

  /** Whether the broker or the topic is at fault, and not the message. */
  isBrokerOutage(pending: PendingSettlement, failure: PublishFailure): boolean {
    return isOutage(failure) && !this.#hasUnknownReplyAddress(pending, failure);
  }

  /** Whether the missing topic is a reply address that came from the incoming message, not from this worker's code. */
  #hasUnknownReplyAddress({ settlement }: PendingSettlement, { error, topic: missing }: PublishFailure): boolean {
    if (settlement.kind !== 'acknowledge' || !(error instanceof PulseworkError) || error.code !== 'TOPIC_NOT_FOUND') {
      return false;
    }
    return settlement.messages.some(
      ({ topic, replyTo }) =>
        replyTo !== undefined && fullTopicName(replyTo) === missing && this.#toFullTopicName(topic.name) !== missing,
    );
  }

  /** Encodes the messages, unless an earlier try already did. Returns a promise only if a schema does. */
  encode(
    record: DeliveryRecord,
    messages: readonly OutgoingMessage[],
    pending: PendingSettlement,
  ): PublishFailure | undefined | Promise<PublishFailure | undefined> {
    if (pending.publishes !== undefined) return undefined;
    let encoded: (PendingPublish | Promise<PendingPublish>)[];
    try {
      // The array lives until the acknowledgement, and `push` would reserve room for 17 messages.
      encoded = messages.map((message, index) => this.#encodeOne(record, message, index, pending.observer));
    } catch (error) {
      return toEncodingFailure(error);
    }
    if (encoded.some(isPromise)) return this.#awaitAsyncEncoding(encoded, pending);
    pending.publishes = encoded as PendingPublish[];
    return undefined;
  }

  /** Encodes one message. @throws PulseworkError PUBLISH_REFUSED if it is invalid. */
  async encodeAsPreparedMessage(
    record: DeliveryRecord,
    outgoing: OutgoingMessage,
    index: number,
  ): Promise<PreEncodedMessage> {
    if (outgoing instanceof PreEncodedMessage) return outgoing;
    const { topic, message } = await this.#encodeOne(record, outgoing, index, undefined);
    return new PreEncodedMessage(topic, message);
  }

  /** Returns the ids that link an outgoing message to its delivery. @throws PulseworkError PUBLISH_REFUSED */
  provenanceOf(record: DeliveryRecord, outgoing: OutgoingMessage, index: number): MessageCorrelationIds {
    this.#resolveAllowedTopic(outgoing);
    return this.#buildProvenance(record, index);
  }

  #buildProvenance({ originId, message: { properties } }: DeliveryRecord, index: number): MessageCorrelationIds {
    return {
      messageId: `${outputIdPrefixOf(originId, this.#plan.name)}${index}${replaySuffix({ handler: this.#plan.name, properties })}`,
      correlationId: properties[CORRELATION_ID_PROPERTY] ?? originId,
      causationId: properties[MESSAGE_ID_PROPERTY] ?? originId,
      parentProperties: properties,
    };
  }

  /** @throws PulseworkError PUBLISH_REFUSED */
  #encodeOne(
    record: DeliveryRecord,
    outgoing: OutgoingMessage,
    index: number,
    run: RunObserver | undefined,
  ): PendingPublish | Promise<PendingPublish> {
    // A recorded message is sent unchanged, with its original id.
    if (outgoing instanceof PreEncodedMessage) return createPendingPublish(outgoing.topic.name, outgoing.message, run);
    const topic = this.#resolveAllowedTopic(outgoing);
    const provenance = this.#buildProvenance(record, index);
    const encoded = encodeMessageSyncIfPossible(outgoing, this.#clock, provenance, this.#publishers.audience);
    if (!isPromise(encoded)) return createPendingPublish(topic, encoded, run);
    const publish = encoded.then((message) => createPendingPublish(topic, message, run));
    // If a later message of the outcome is invalid, this promise is never awaited.
    catchIfPromise(publish);
    return publish;
  }

  async #awaitAsyncEncoding(
    encoded: readonly (PendingPublish | Promise<PendingPublish>)[],
    pending: PendingSettlement,
  ): Promise<PublishFailure | undefined> {
    const all = Promise.all(encoded.map(async (publish) => publish));
    // A closed runtime does not wait for the result.
    catchIfPromise(all);
    try {
      pending.publishes = await this.#calls.run('encoding outgoing messages', () => all, 'a codec or a schema');
      return undefined;
    } catch (error) {
      return toEncodingFailure(error);
    }
  }

  /** @throws PulseworkError PUBLISH_REFUSED */
  #resolveAllowedTopic(outgoing: OutgoingMessage): string {
    const { topic, replyTo } = outgoing;
    if (replyTo !== undefined) rememberStepReply(this.#plan);
    const declared = this.#toFullTopicName(topic.name);
    const to = replyTo === undefined ? declared : fullTopicName(replyTo);
    const { publishes, name } = this.#plan;
    const isListed = publishes === undefined || publishes.has(to);
    if (isListed || (publishes.has(declared) && localName(to) === localName(topic.name))) return to;
    // The work is done by now. The handler had to run, because it may only observe the workflows that it does not list.
    if (replyTo !== undefined && to === declared && isEventTopic(to) && [...publishes].some(isEventTopic)) {
      this.#logger.warn('handler replied to a workflow that its "publishes" does not list; add it there', {
        handler: name,
        topic: to,
      });
      return to;
    }
    if (replyTo !== undefined) rememberRejectedReply(this.#plan, to);
    const topicName = JSON.stringify(replyTo ?? topic.name);
    const rule = `handler ${JSON.stringify(name)} sends to topic ${topicName}, which its "publishes" does not list; add it there`;
    throw new PulseworkError('PUBLISH_REFUSED', rule);
  }
}

function isEventTopic(name: string): boolean {
  return localName(name).includes(EVENT_TOPIC_PREFIX);
}

function createPendingPublish(topic: string, message: EncodedMessage, run: RunObserver | undefined): PendingPublish {
  return { kind: 'message', topic, message, run, receipt: undefined };
}

/** A schema that throws or never ends is a fault of the program, not of the message. */
function toEncodingFailure(error: unknown): PublishFailure {
  return { kind: isPermanentError(error) ? 'message-rejected' : 'user-code', error: toError(error) };
}
