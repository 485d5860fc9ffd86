// Publishes outbox rows with one producer per topic, lane and slot. Producer names derive from the outbox, so broker
// deduplication works across processes and only one process can publish in a lane. Repeating a sequence id is safe only
// because a producer has one row in flight and never moves past an unconfirmed row.
import { PulseworkError, TransportError, toError } from '../../core/base/errors.js';
import type { EncodedMessage } from '../../core/message/message.js';
import { decodeOutboxRow, outboxBaseProducerIndex, type OutboxMessage } from '../../core/records/outbox-record.js';
import { copyProperties } from '../../core/message/properties.js';
import { fullTopicOrSegmentName } from '../../core/message/topic-name.js';
import type { ClaimedRow } from '../../ports/outbox-store.js';
import type { Publisher, Transport } from '../../ports/transport.js';
import { withDeliverAtProperty } from '../base/delayed-delivery.js';
import type { PluginHost } from '../hooks/plugin-host.js';
import type { TimedCalls } from '../base/timed-calls.js';
import { ProducerCache } from './producer-cache.js';
import { isPermanent, classifyPublishFailure } from '../base/publish-failure.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';

export interface OutboxSenderDependencies {
  readonly transport: Transport;
  readonly calls: TimedCalls;
  readonly plugins: Pick<PluginHost, 'wrapPublish'>;
  readonly telemetry: Pick<TelemetryHost, 'startPublish' | 'published' | 'failed'>;
  readonly fullName: (name: string) => string;
}

/** The row's message was permanently rejected. */
export class RowRejected extends Error {
  override readonly name = 'RowRejected';
}

/** Permanent errors when opening a producer. */
const PERMANENT_TOPIC_ERRORS: readonly string[] = ['TOPIC_TERMINATED', 'TOPIC_NAME_INVALID'];

export class OutboxSender {
  readonly #deps: OutboxSenderDependencies;
  readonly #outboxId: string;
  readonly #producers: ProducerCache;

  constructor(outboxId: string, deps: OutboxSenderDependencies) {
    this.#outboxId = outboxId;
    this.#deps = deps;
    this.#producers = new ProducerCache(deps.transport, deps.calls);
  }

  /** The full name of the row's topic, or its stored name if the row is invalid. */
  destinationTopicOf(row: ClaimedRow): string {
    try {
      return this.#topicOf(row, hasFullTopicName(row));
    } catch {
      // `send` reports the problem.
      return row.topic;
    }
  }

  /** Resolves on the broker's receipt. @throws RowRejected for a permanent failure. Other errors are transient. */
  async send(row: ClaimedRow, slot: number | undefined): Promise<void> {
    const { message, hasFullTopicName } = this.#decodeRow(row);
    const topic = this.#topicOf(row, hasFullTopicName);
    const lane = slot === undefined ? `${outboxBaseProducerIndex(row)}` : `${outboxBaseProducerIndex(row)}-${slot}`;
    const publisher = await this.#getPublisher(topic, lane, message);
    let sending: Promise<void> | undefined;
    const publish = this.#deps.plugins.wrapPublish((request) => {
      sending = this.#publish(publisher, request.message, row.number);
      return sending;
    });
    await publish({ topic, message });
    // The message must not count as sent if a plugin skips `next`, does not await it or swallows its error.
    if (sending === undefined) throw new Error('a plugin did not publish the message; aroundPublish must call next()');
    await sending;
  }

  close(): Promise<void> {
    return this.#producers.close();
  }

  async #publish(publisher: Publisher, message: EncodedMessage, number: number): Promise<void> {
    const { telemetry, calls, transport } = this.#deps;
    const { topic } = publisher;
    const observed = telemetry.startPublish({ kind: 'message', topic, message, run: undefined, isRelayed: true });
    const sent = observed === undefined ? message : { ...message, properties: observed.properties };
    try {
      const id = await calls.run(`publishing to ${topic}`, () =>
        publisher.publish(withDeliverAtProperty(sent, transport.capabilities), number),
      );
      telemetry.published(observed, id);
    } catch (error) {
      telemetry.failed(observed?.observer, toError(error));
      const failure = classifyPublishFailure(error, topic, message);
      this.#producers.evictIfUnusable(publisher, failure);
      throw isPermanent(failure) || isRowSchemaRejection(error, message.schema) ? rowRejectedError(error) : error;
    }
  }

  #topicOf({ topic }: ClaimedRow, hasFullName: boolean): string {
    try {
      return hasFullName ? fullTopicOrSegmentName(topic) : this.#deps.fullName(topic);
    } catch (error) {
      throw rowRejectedError(error);
    }
  }

  #decodeRow(row: ClaimedRow): OutboxMessage {
    try {
      const read = decodeOutboxRow(row);
      if (read.message.properties['pulsework-message-id'] !== undefined) return read;
      const properties = copyProperties(read.message.properties);
      properties['pulsework-message-id'] = `outbox/${this.#outboxId}/${row.id}`;
      return { ...read, message: { ...read.message, properties } };
    } catch (error) {
      // Not a permanent failure: the newer version that wrote the row can read it.
      if (error instanceof PulseworkError) throw error;
      throw rowRejectedError(error);
    }
  }

  #getPublisher(topic: string, lane: string, { producer, schema }: EncodedMessage): Promise<Publisher> {
    const producerName = `outbox-${this.#outboxId}-${lane}`;
    // The lanes share the topic, and each sends one message at a time.
    const options = { ...producer, producerName, accessMode: undefined, batching: undefined };
    return this.#producers.withProducer(
      { topic, producerOptions: options, schema, initialSubscription: undefined },
      (publisher) => Promise.resolve(publisher),
      (error) => {
        throw isPermanentTopicError(error) || isRowSchemaRejection(error, schema) ? rowRejectedError(error) : error;
      },
    );
  }
}

/** An unreadable row must still hold up its lane, because a newer version may publish it with the same number. */
function hasFullTopicName(row: ClaimedRow): boolean {
  try {
    // Most rows need no parsing.
    return row.headers.includes('hasFullName') && decodeOutboxRow(row).hasFullTopicName;
  } catch {
    return false;
  }
}

function isPermanentTopicError(error: unknown): boolean {
  return error instanceof TransportError && PERMANENT_TOPIC_ERRORS.includes(error.code);
}

/** A row's schema never changes, so a retry would hold up the valid rows of other keys indefinitely. */
function isRowSchemaRejection(error: unknown, schema: EncodedMessage['schema']): boolean {
  return schema !== undefined && error instanceof TransportError && error.code === 'SCHEMA_INCOMPATIBLE';
}

function rowRejectedError(cause: unknown): RowRejected {
  return new RowRejected(toError(cause).message, { cause });
}
