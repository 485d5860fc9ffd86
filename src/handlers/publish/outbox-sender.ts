// Publishes outbox rows with one producer per topic, lane and slot. Producer names derive from the outbox, so broker
// deduplication works across processes and only one process can publish in a lane. Repeating a sequence id is safe only
// because a producer has one row in flight and never moves past an unconfirmed row.
import { PulseworkError, TransportError, toError } from '../../core/base/errors.js';
import { MESSAGE_ID_PROPERTY } from '../../core/message/id-properties.js';
import type { EncodedMessage } from '../../core/message/message.js';
import {
  decodeOutboxHeaders,
  decodeOutboxRow,
  outboxBaseProducerIndex,
  type OutboxMessage,
} from '../../core/formats/outbox-record.js';
import { copyProperties } from '../../core/message/properties.js';
import { fullTopicOrSegmentName } from '../../core/message/topic-name.js';
import type { ClaimedRow } from '../../ports/outbox-store.js';
import { isPermanent } from '../base/publish-failure.js';
import { OutboxProducers, type OutboxProducersDependencies } from './outbox-producers.js';
import type { ProducerCache } from './producer-cache.js';
import type { OwnProducer, Publishers } from './publishers.js';

export interface OutboxSenderDependencies extends OutboxProducersDependencies {
  readonly publishers: Pick<Publishers, 'publishThrough' | 'audience'>;
  readonly fullName: (name: string) => string;
}

/** The row's message was permanently rejected. */
export class RowRejected extends Error {
  override readonly name = 'RowRejected';
}

/** Permanent errors when opening a producer. */
const PERMANENT_TOPIC_ERRORS: readonly string[] = ['TOPIC_TERMINATED', 'TOPIC_NAME_INVALID'];

/** A row is rejected if the plugins still fail for it this long after they have accepted another row of its topic. */
const PLUGIN_FAILURE_LIMIT_MS = 60_000;

export class OutboxSender {
  /** For each row that the plugins fail for, when they first accepted another row instead. */
  readonly #pluginFailures: Map<ClaimedRow, { othersPassedMs?: number }> = new Map();
  readonly #deps: OutboxSenderDependencies;
  readonly #outboxId: string;
  readonly #producersByTopic: Map<string, OutboxProducers> = new Map();
  #isClosed = false;

  constructor(outboxId: string, deps: OutboxSenderDependencies) {
    this.#outboxId = outboxId;
    this.#deps = deps;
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
    let cache: ProducerCache | undefined;
    const progress = { hasPassedPlugins: false };
    // A row that was already in flight when another one failed says nothing about the plugins.
    const earlierFailures = [...this.#pluginFailures].filter(([failed]) => failed.topic === row.topic);
    const producer: OwnProducer = {
      sequenceId: row.number,
      withProducer: (route, send, notOpened) => {
        progress.hasPassedPlugins = true;
        const producerName = this.#producerName(lane, topic, route.topic);
        // The lanes share the topic, and each sends one message at a time.
        const producerOptions = { ...route.producerOptions, producerName, accessMode: undefined, batching: undefined };
        return this.#producersOn(route.topic)
          .use({ ...route, producerOptions }, (publisher, opened) => {
            cache = opened;
            return send(publisher);
          })
          .catch(notOpened);
      },
      evictIfUnusable: (publisher, failure) => cache?.evictIfUnusable(publisher, failure),
    };
    const pending = { kind: 'message', topic, message, isRelayed: true, receipt: undefined } as const;
    const failure = await this.#deps.publishers.publishThrough(producer, pending);
    if (failure === undefined) {
      this.#pluginFailures.delete(row);
      for (const [, earlier] of earlierFailures) earlier.othersPassedMs ??= this.#deps.clock.elapsedMs();
      return;
    }
    const { kind, error } = failure;
    if (!progress.hasPassedPlugins) throw this.#failsAloneInPlugins(row) ? rowRejectedError(error) : error;
    this.#pluginFailures.delete(row);
    const isRejected = cache === undefined ? isPermanentTopicError(error) : isPermanent(failure);
    throw kind !== 'user-code' && (isRejected || isRowSchemaRejection(error, message.schema))
      ? rowRejectedError(error)
      : error;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#producersByTopic.values()].map((producers) => producers.close()));
  }

  /** Tells a bad row from an outage of something that a plugin needs, which must not need manual intervention. */
  #failsAloneInPlugins(row: ClaimedRow): boolean {
    const failure = this.#pluginFailures.get(row) ?? {};
    const failsAlone = this.#deps.clock.elapsedMs() - (failure.othersPassedMs ?? Infinity) >= PLUGIN_FAILURE_LIMIT_MS;
    if (failsAlone) this.#pluginFailures.delete(row);
    else this.#pluginFailures.set(row, failure);
    return failsAlone;
  }

  /** A plugin may send the rows of several topics to one. Their lanes overtake each other, so they must not share a name. */
  #producerName(lane: string, topic: string, destination: string): string {
    const origin = topic === destination ? '' : `-from-${encodeURIComponent(topic)}`;
    return `outbox-${this.#outboxId}-${lane}${origin}`;
  }

  #producersOn(topic: string): OutboxProducers {
    const known = this.#producersByTopic.get(topic);
    if (known !== undefined) return known;
    const forget = (): void => void this.#producersByTopic.delete(topic);
    const producers = new OutboxProducers(this.#deps, `outbox-${this.#outboxId}-spare`, forget);
    this.#producersByTopic.set(topic, producers);
    // A plugin may delay a row until after the relay has stopped.
    if (this.#isClosed) void producers.close();
    return producers;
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
      const read = decodeOutboxRow(row, this.#deps.publishers.audience?.workflowCodec);
      if (read.message.properties[MESSAGE_ID_PROPERTY] !== undefined) return read;
      // Up to 1.9.0, rows were stored without an id. Every relay must derive the same one for them.
      const properties = copyProperties(read.message.properties);
      properties[MESSAGE_ID_PROPERTY] = `outbox/${this.#outboxId}/${row.id}`;
      return { ...read, message: { ...read.message, properties } };
    } catch (error) {
      // Not a permanent failure: the newer version that wrote the row can read it.
      if (error instanceof PulseworkError) throw error;
      throw rowRejectedError(error);
    }
  }
}

/** An unreadable row must still hold up its lane, because a newer version may publish it with the same number. */
function hasFullTopicName(row: ClaimedRow): boolean {
  try {
    // Most rows need no parsing.
    return row.headers.includes('hasFullName') && decodeOutboxHeaders(row).hasFullTopicName;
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
