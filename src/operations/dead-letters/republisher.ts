// Publishes copies of dead letters with their schema and encryption.
import { PulseworkError } from '../../core/base/errors.js';
import type { EncodedPayload } from '../../core/message/codec.js';
import type { EncodedMessage } from '../../core/message/message.js';
import type { MessageProperties } from '../../core/message/properties.js';
import { SCHEMA_PROPERTY, schemaIdentity, type SchemaInfo } from '../../core/message/schema-info.js';
import type { Publisher, Transport } from '../../ports/transport.js';

interface Producer {
  readonly publisher: Publisher;
  readonly schema: SchemaInfo | undefined;
  readonly addedProperties?: MessageProperties;
}

export function copyOf(
  original: EncodedMessage,
  content: EncodedPayload,
  properties: MessageProperties,
): EncodedMessage {
  const { orderingKey, eventTimeMs, producer } = original;
  return { ...content, properties, orderingKey, eventTimeMs, ...(producer && { producer }) };
}

export class Republisher {
  readonly #transport: Transport;
  readonly #producers: Map<string, Promise<Producer>> = new Map();

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /**
   * Opens the producer, and returns a function that publishes the message and waits for its receipt.
   * @param subscription retains the messages of a retry or dead letter topic. Undefined for a source topic.
   */
  async prepare(topic: string, message: EncodedMessage, subscription?: string): Promise<() => Promise<unknown>> {
    const identity = message.schema && schemaIdentity(message.schema);
    const key = [topic, subscription, message.producer?.encryptWith?.join(), identity].join('\n');
    const opening = this.#producers.get(key) ?? this.#open(topic, message, subscription);
    this.#producers.set(key, opening);
    const { publisher, schema, addedProperties } = await opening;
    const properties = addedProperties ? { ...message.properties, ...addedProperties } : message.properties;
    return () => publisher.publish({ ...message, schema, properties }, publisher.nextSequenceId());
  }

  async close(): Promise<void> {
    await Promise.allSettled([...this.#producers.values()].map(async (opening) => (await opening).publisher.close()));
  }

  /** If a retry or dead letter topic rejects the schema, a property carries it, as in the letters of a worker. */
  async #open(topic: string, message: EncodedMessage, initialSubscription: string | undefined): Promise<Producer> {
    const openWith = async (schema: SchemaInfo | undefined): Promise<Producer> => {
      const request = { ...message.producer, schema, initialSubscription, chunking: true };
      return { publisher: await this.#transport.publisher(topic, request), schema };
    };
    try {
      return await openWith(message.schema);
    } catch (error) {
      const isRejected = error instanceof PulseworkError && error.code === 'SCHEMA_INCOMPATIBLE';
      if (!isRejected || initialSubscription === undefined) throw error;
      const producer = await openWith(undefined).catch(async () => openWith(await this.#transport.schemaOf?.(topic)));
      return { ...producer, addedProperties: { [SCHEMA_PROPERTY]: JSON.stringify(message.schema ?? null) } };
    }
  }
}
