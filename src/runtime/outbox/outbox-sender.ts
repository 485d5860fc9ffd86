// Publishes the rows of an outbox: one producer per topic and lane, named after the outbox, so that a broker that deduplicates
// knows a repeat whichever process makes it, and no two processes publish in one lane at a time.
// Repeating a sequence id is safe only because a producer has one row in flight and never moves past an unconfirmed row.
import { PulseworkError, TransportError, toError } from '../../core/errors.js';
import type { EncodedMessage } from '../../core/message.js';
import type { OutboxMessage } from '../../core/outbox-record.js';
import { messageOfOutbox, outboxLane } from '../../core/outbox-record.js';
import { copyProperties } from '../../core/properties.js';
import { fullTopicName } from '../../core/topic-name.js';
import type { ClaimedRow } from '../../ports/outbox-store.js';
import type { Publisher, Transport } from '../../ports/transport.js';
import { withDeliverAt } from '../delayed-delivery.js';
import type { PluginHost } from '../plugin-host.js';
import type { PortCalls } from '../port-calls.js';
import { ProducerCache } from '../producer-cache.js';
import { isPermanent, publishFailure } from '../publish-failure.js';
import type { TelemetryHost } from '../telemetry-host.js';

export interface OutboxSenderParts {
  readonly transport: Transport;
  readonly calls: PortCalls;
  readonly plugins: Pick<PluginHost, 'wrapPublish'>;
  readonly telemetry: Pick<TelemetryHost, 'startPublish' | 'published' | 'failed'>;
  readonly fullName: (name: string) => string;
}

/** The broker will never take this row's message as it is. */
export class RowRefused extends Error {
  override readonly name = 'RowRefused';
}

/** What a topic says of itself when a producer comes; anything else may be another time. */
const REFUSING_TOPICS: readonly string[] = ['TOPIC_TERMINATED', 'TOPIC_NAME_INVALID'];

export class OutboxSender {
  readonly #parts: OutboxSenderParts;
  readonly #outboxId: string;
  readonly #producers: ProducerCache;

  constructor(outboxId: string, parts: OutboxSenderParts) {
    this.#outboxId = outboxId;
    this.#parts = parts;
    this.#producers = new ProducerCache(parts.transport, parts.calls);
  }

  /** The full name of the row's topic, or its stored name if the row is invalid. */
  destinationOf(row: ClaimedRow): string {
    try {
      return this.#topicOf(row, namesFullTopic(row));
    } catch {
      // `send` reports the problem.
      return row.topic;
    }
  }

  /** Resolves when the broker has it. @throws RowRefused when it never will; else what went wrong in passing. */
  async send(row: ClaimedRow): Promise<void> {
    const { message, hasFullName } = this.#read(row);
    const topic = this.#topicOf(row, hasFullName);
    const publisher = await this.#publisher(topic, outboxLane(row));
    let sending: Promise<void> | undefined;
    const publish = this.#parts.plugins.wrapPublish((request) => {
      sending = this.#publish(publisher, request.message, row.number);
      return sending;
    });
    await publish({ topic, message });
    // A plugin that does not wait for it, or does not pass the message on, must not make it look sent.
    if (sending === undefined) throw new Error('a plugin did not let the message through');
    await sending;
  }

  close(): Promise<void> {
    return this.#producers.close();
  }

  async #publish(publisher: Publisher, message: EncodedMessage, number: number): Promise<void> {
    const { telemetry, calls, transport } = this.#parts;
    const { topic } = publisher;
    const observed = telemetry.startPublish({ kind: 'message', topic, message, run: undefined, isRelayed: true });
    const sent = observed === undefined ? message : { ...message, properties: observed.properties };
    try {
      const id = await calls.run(`publishing to ${topic}`, () =>
        publisher.publish(withDeliverAt(sent, transport.capabilities), number),
      );
      telemetry.published(observed, id);
    } catch (error) {
      telemetry.failed(observed?.observer, toError(error));
      const failure = publishFailure(error, topic, message);
      this.#producers.failed(publisher, failure);
      throw isPermanent(failure) ? refused(error) : error;
    }
  }

  #topicOf({ topic }: ClaimedRow, hasFullName: boolean): string {
    try {
      return hasFullName ? fullTopicName(topic) : this.#parts.fullName(topic);
    } catch (error) {
      throw refused(error);
    }
  }

  #read(row: ClaimedRow): OutboxMessage {
    try {
      const read = messageOfOutbox(row);
      if (read.message.properties['pulsework-message-id'] !== undefined) return read;
      const properties = copyProperties(read.message.properties);
      properties['pulsework-message-id'] = `outbox/${this.#outboxId}/${row.id}`;
      return { ...read, message: { ...read.message, properties } };
    } catch (error) {
      // Not refused: a newer program, which wrote it, will know how to read it.
      if (error instanceof PulseworkError) throw error;
      throw refused(error);
    }
  }

  async #publisher(topic: string, lane: number): Promise<Publisher> {
    try {
      return await this.#producers.get(topic, { producerName: `outbox-${this.#outboxId}-${lane}` });
    } catch (error) {
      throw saysTopicRefuses(error) ? refused(error) : error;
    }
  }
}

/** An unreadable row must still hold up its lane, because a newer version may publish it with the same number. */
function namesFullTopic(row: ClaimedRow): boolean {
  try {
    return messageOfOutbox(row).hasFullName;
  } catch {
    return false;
  }
}

function saysTopicRefuses(error: unknown): boolean {
  return error instanceof TransportError && REFUSING_TOPICS.includes(error.code);
}

function refused(cause: unknown): RowRefused {
  return new RowRefused(toError(cause).message, { cause });
}
