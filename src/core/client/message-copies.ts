// Publishes copies of received messages, such as dead letters, with the original's schema and encryption.
import { PulseworkError, isPermanentError } from '../base/errors.js';
import { parseAvro } from '../message/schemas/avro-schema.js';
import type { EncodedPayload } from '../message/codec.js';
import { splitKeyValueSchema } from '../message/schemas/key-value-schema.js';
import type { EncodedMessage } from '../message/message.js';
import type { ProducerOptions } from '../message/producer-options.js';
import { copyProperties, type MessageProperties } from '../message/properties.js';
import { SCHEMA_PROPERTY, hasAvroOffset, schemaIdentity, type SchemaInfo } from '../message/schemas/schema-info.js';
import type { SchemaRegistry } from './writer-schemas.js';

/** A subset of `Publisher`, because core must not import ports. */
interface MessageCopyProducer {
  nextSequenceId(): number;
  publish(message: EncodedMessage, sequenceId: number): Promise<unknown>;
  close(): Promise<void>;
}

interface MessageCopyProducerOptions extends ProducerOptions {
  readonly schema: SchemaInfo | undefined;
  readonly initialSubscription: string | undefined;
  readonly chunking: true;
}

/** A subset of `Transport`. */
export interface MessageCopyTransport extends SchemaRegistry {
  publisher(topic: string, request: MessageCopyProducerOptions): Promise<MessageCopyProducer>;
}

/** A retry or dead letter topic, which must store a copy even if it rejects the schema. */
interface RetryOrDeadLetterTopic {
  /** Created with the topic, so that the broker retains its messages. */
  readonly subscription: string | undefined;
  /** Must return a unique name each time. @default the broker names the producer */
  readonly newProducerName?: (() => string) | undefined;
}

export function copyMessageWithContent(
  original: EncodedMessage,
  content: EncodedPayload,
  properties: MessageProperties,
): EncodedMessage {
  const { orderingKey, eventTimeMs, producer } = original;
  return { ...content, properties, orderingKey, eventTimeMs, ...(producer && { producer }) };
}

export function isSchemaRejection(error: unknown): boolean {
  return error instanceof PulseworkError && error.code === 'SCHEMA_INCOMPATIBLE';
}

/** No broker has checked a schema that came from a property. It can fail with any error, or get no answer. */
function mayRejectSchemaOf({ schema, properties }: EncodedMessage, error: unknown): boolean {
  if (schema === undefined) return false;
  if (properties[SCHEMA_PROPERTY] === undefined) return isSchemaRejection(error);
  return isPermanentError(error) || (error instanceof PulseworkError && error.code === 'CALL_TIMED_OUT');
}

/** A broker does not answer a malformed definition, and Pulsar 4.0 closes the connection for the type `external`. */
function isSafeToRegister(schema: SchemaInfo): boolean {
  try {
    if (['avro', 'json', 'protobuf'].includes(schema.type)) parseAvro(JSON.parse(schema.definition));
    if (schema.type !== 'key-value') return schema.type !== 'external';
    const { key, value } = splitKeyValueSchema(schema);
    return isSafeToRegister(key) && isSafeToRegister(value);
  } catch {
    return false;
  }
}

/**
 * Calls `send` with a copy for a retry or dead letter topic. If the topic rejects the copy's schema, tries without a schema
 * and then with the topic's own. In both cases a property holds the original schema.
 */
export async function withSchemaFallback<T>(
  topic: string,
  copy: EncodedMessage,
  registry: SchemaRegistry,
  send: (message: EncodedMessage) => Promise<T>,
): Promise<T> {
  const sendAs = (schema: SchemaInfo | undefined): Promise<T> => {
    const properties = copyProperties(copy.properties);
    properties[SCHEMA_PROPERTY] = JSON.stringify(copy.schema ?? null);
    return send({ ...copy, schema, properties });
  };
  try {
    const isUnchecked = copy.properties[SCHEMA_PROPERTY] !== undefined;
    if (isUnchecked && copy.schema !== undefined && !isSafeToRegister(copy.schema)) return await sendAs(undefined);
    // A broker ignores the properties of a schema whose definition it already has, so it could lose the offset.
    const first = copy.schema !== undefined && hasAvroOffset(copy.schema) ? sendAs(copy.schema) : send(copy);
    return await first.catch((error: unknown) => {
      if (!mayRejectSchemaOf(copy, error)) throw error;
      return sendAs(undefined);
    });
  } catch (error) {
    const required = isSchemaRejection(error) ? await registry.schemaOf?.(topic) : undefined;
    if (required === undefined) throw error;
    return sendAs(required);
  }
}

/** Owns the producers for copies that are published outside a runtime. */
export class MessageCopyPublisher {
  readonly #transport: MessageCopyTransport;
  /** Includes schema rejections, so that each copy does not ask the broker again. */
  readonly #producers: Map<string, Promise<MessageCopyProducer>> = new Map();

  constructor(transport: MessageCopyTransport) {
    this.#transport = transport;
  }

  /**
   * Opens the producer, and returns a function that publishes the copy and waits for its receipt.
   * @param letterTopic undefined for a source topic, whose consumers rely on the schema.
   */
  async preparePublish(
    topic: string,
    copy: EncodedMessage,
    letterTopic?: RetryOrDeadLetterTopic,
  ): Promise<() => Promise<unknown>> {
    const initialSubscription = letterTopic?.subscription;
    const named = (): ProducerOptions =>
      letterTopic?.newProducerName ? { producerName: letterTopic.newProducerName() } : {};
    const used = new Map<string, Promise<MessageCopyProducer>>();
    // The broker may have closed a producer permanently, or may accept the schema later.
    const discardProducers = (error: unknown): never => {
      for (const [key, opening] of used) if (this.#producers.get(key) === opening) void this.#closeProducer(key);
      throw error;
    };
    const open = async (message: EncodedMessage): Promise<() => Promise<unknown>> => {
      const { producer, schema } = message;
      const key = JSON.stringify([topic, initialSubscription, producer?.encryptWith, schema && schemaIdentity(schema)]);
      const opening =
        this.#producers.get(key) ??
        this.#transport.publisher(topic, { ...producer, ...named(), schema, initialSubscription, chunking: true });
      for (const producers of [this.#producers, used]) producers.set(key, opening);
      const publisher = await opening;
      return () => publisher.publish(message, publisher.nextSequenceId()).catch(discardProducers);
    };
    const prepared = letterTopic === undefined ? open(copy) : withSchemaFallback(topic, copy, this.#transport, open);
    return prepared.catch(discardProducers);
  }

  async close(): Promise<void> {
    await Promise.all([...this.#producers.keys()].map((key) => this.#closeProducer(key)));
  }

  /** Never rejects. A failure to open was already reported by `preparePublish`. */
  async #closeProducer(key: string): Promise<void> {
    const opening = this.#producers.get(key);
    this.#producers.delete(key);
    await opening?.then((publisher) => publisher.close()).catch(() => undefined);
  }
}
