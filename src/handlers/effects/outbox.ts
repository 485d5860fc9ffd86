// The public outbox API. Validates and encodes messages, and stores them in the caller's database transaction. A
// runtime relays them after the commit.
import { isPromise } from '../../core/base/async/is-promise.js';
import { ConfigurationError, PulseworkError, catchIfPromise, describeValue } from '../../core/base/errors.js';
import { assertValidOptions, option } from '../../core/base/option-table.js';
import { MESSAGE_ID_PROPERTY } from '../../core/message/id-properties.js';
import type { EncodedMessage } from '../../core/message/message.js';
import { copyProperties, type MessageProperties } from '../../core/message/properties.js';
import type { OutgoingMessage } from '../../core/message/topic.js';
import { encodeOutboxRecord, type OutboxRecord } from '../../core/formats/outbox-record.js';
import { isWorkflowEvent, type WorkflowCodec } from '../../core/formats/workflow-codec.js';
import { fullTopicName, fullTopicOrSegmentName } from '../../core/message/topic-name.js';
import type { Clock } from '../../ports/clock.js';
import type { OutboxStore, RefusedRow } from '../../ports/outbox-store.js';
import type { Plugin } from '../../ports/plugin.js';
import { consoleLogger } from '../../system/console-logger.js';
import { randomId } from '../../system/random-id.js';
import { CreationHooks } from '../base/creation-hooks.js';
import { linkToHandledMessage } from '../base/forwarded-ids.js';
import { type MessageSnapshot, snapshotMessage, stampMessage } from '../base/message-encoder.js';
import { currentTraceContextFor } from './outbox-tracing.js';
import { transactionContextOf } from './transaction-context.js';
import { encodingContextOf, type EncodingContext } from '../base/payload-encoder.js';

/** A permanently rejected outbox message. It blocks later messages with the same topic and key. */
export interface RefusedMessage {
  readonly id: number;
  /** The topic name that was used when the message was added. */
  readonly topic: string;
  /**
   * The key as JSON: a string, or `{ "base64": ... }` for bytes. A message with only an ordering key has
   * `{ "ordering": ... }`. Undefined if it has neither.
   */
  readonly key: string | undefined;
  /** As it is stored, so encoded if the message was added with a `workflowCodec`. */
  readonly payload: Uint8Array | null;
  readonly reason: string;
  /** When the message was rejected, in epoch milliseconds. */
  readonly refusedMs: number;
}

/** The default `limit` of `refused()`. */
const DEFAULT_LIST_LIMIT = 100;

/** A prepared message stays an ordinary one, so that a handler can also return it. */
const snapshotByPreparedMessage: WeakMap<OutgoingMessage, MessageSnapshot> = new WeakMap();

/**
 * A transactional outbox. Create one with `postgresOutbox()`, `sqliteOutbox()` or `memoryOutbox()`, and pass it to a
 * runtime to publish its messages.
 * @example
 * const outbox = postgresOutbox({ pool });
 * await Runtime.start({ transport, handlers: [], outbox });
 * // Inside your database transaction:
 * await outbox.add(client, orders.message(order));
 */
export abstract class Outbox<Tx = never> {
  /** Used by the runtime to relay messages. */
  readonly store: OutboxStore<Tx>;
  readonly #clock: Clock;
  /** Holds the workflow codec, and the hooks of the plugins, that were passed to `open`. */
  #openedContext: EncodingContext | undefined;

  /** @param clock for delays: `deliverAfterMs` counts from the moment when a message is added. */
  constructor(store: OutboxStore<Tx>, clock: Clock) {
    this.store = store;
    this.#clock = clock;
  }

  /**
   * Creates or migrates the tables. A runtime does this at startup. Otherwise, call it before the first `add`.
   * @param options for a process without a runtime. `add` calls the `onCreate` hooks of `plugins`, in the order listed.
   *   `workflowCodec` encodes the stored payloads and workflow events, and must match that of the relay.
   * @throws PulseworkError from the store, such as STORE_FORMAT_UNKNOWN or STORE_FAILED.
   */
  open(options?: {
    readonly plugins?: readonly Plugin[] | undefined;
    readonly workflowCodec?: WorkflowCodec | undefined;
  }): Promise<void> {
    const { plugins, workflowCodec } = options ?? {};
    if (workflowCodec !== undefined) this.#extendOpenedContext({ workflowCodec });
    if (plugins !== undefined) this.#usePlugins(plugins);
    return this.store.open();
  }

  /**
   * Validates and encodes a message for a later `add`. Use it for an asynchronous schema with a synchronous outbox, or
   * to keep a transaction short.
   * @throws PulseworkError PUBLISH_REFUSED if the message is invalid.
   */
  async prepare(message: OutgoingMessage): Promise<OutgoingMessage> {
    checkTopicName(message);
    const snapshot = snapshotMessage(message, this.#encodingContextFor(message, undefined));
    const prepared = { ...message };
    snapshotByPreparedMessage.set(prepared, { ...snapshot, content: await snapshot.content });
    return prepared;
  }

  /** Lists rejected messages that need `release` or `skip`, oldest first. @param options `limit` defaults to 100. */
  async refused(options: { readonly limit?: number | undefined } = {}): Promise<readonly RefusedMessage[]> {
    assertValidOptions('outbox.refused', { limit: option.positiveInteger() }, options);
    return (await this.store.refused(options.limit ?? DEFAULT_LIST_LIMIT)).map(toRefusedMessage);
  }

  /**
   * Retries a rejected message unchanged, followed by those it blocks. Returns false if it is not currently rejected.
   */
  release(id: number): Promise<boolean> {
    return this.store.release(id);
  }

  /** Permanently deletes a rejected message and unblocks its key. Returns false if it is not currently rejected. */
  skip(id: number): Promise<boolean> {
    return this.store.skip(id);
  }

  /**
   * Encodes messages. An asynchronous schema yields a promise.
   * @throws PulseworkError PUBLISH_REFUSED, or CONFIGURATION_INVALID without a transaction.
   */
  protected recordsOf(tx: Tx, messages: readonly OutgoingMessage[]): (OutboxRecord | Promise<OutboxRecord>)[] {
    this.#checkTransaction(tx);
    const context = currentTraceContextFor(this.store);
    const origin = transactionContextOf(tx);
    const codec =
      origin?.encodingContext?.workflowCodec ??
      encodingContextOf(this)?.workflowCodec ??
      this.#openedContext?.workflowCodec;
    return messages.map((message) => {
      checkTopicName(message);
      const { topic, replyTo } = message;
      const audience = this.#encodingContextFor(message, origin?.encodingContext);
      // Such an event needs no second encoding, so any relay can publish it.
      const isEncodedEvent = audience?.workflowCodec !== undefined && isEventMessage(message);
      const recordOf = (encoded: EncodedMessage): OutboxRecord => {
        const identified = origin === undefined ? linkToHandledMessage(topic.name, encoded) : encoded;
        const stored = withTraceContext(withMessageId(identified), context);
        return encodeOutboxRecord(topic.name, stored, replyTo, this.#clock.now(), isEncodedEvent ? undefined : codec);
      };
      const provenance = origin?.nextCorrelationIds(message) ?? {};
      const snapshot = snapshotByPreparedMessage.get(message) ?? snapshotMessage(message, audience);
      const encoded = stampMessage(snapshot, this.#clock, provenance, audience);
      if (!isPromise(encoded)) return recordOf(encoded);
      // If a later message throws, this promise is never awaited.
      catchIfPromise(encoded);
      return encoded.then(recordOf);
    });
  }

  /** A handler's `onCreate` hooks and workflow codec apply even if another process is the relay. */
  #encodingContextFor(message: OutgoingMessage, ofHandler: EncodingContext | undefined): EncodingContext | undefined {
    const needsHandler = isEventMessage(message) || ofHandler?.creationHooks !== undefined;
    const context = (needsHandler ? ofHandler : undefined) ?? encodingContextOf(this);
    const opened = this.#openedContext;
    if (context === undefined || opened?.creationHooks === undefined) return context ?? opened;
    return { ...context, creationHooks: opened.creationHooks.after(context.creationHooks) };
  }

  #usePlugins(plugins: readonly Plugin[]): void {
    const given: unknown = plugins;
    if (!Array.isArray(given) || given.some((plugin) => typeof plugin !== 'object' || plugin === null)) {
      throw new ConfigurationError([`outbox.open: "plugins" must be an array of plugins, got ${describeValue(given)}`]);
    }
    this.#extendOpenedContext({ creationHooks: CreationHooks.of(plugins) });
  }

  #extendOpenedContext(part: Pick<EncodingContext, 'creationHooks' | 'workflowCodec'>): void {
    this.#openedContext = { logger: consoleLogger(), readersOf: () => [], ...this.#openedContext, ...part };
  }

  #checkTransaction(tx: Tx): void {
    // Knex and postgres.js transactions are functions.
    const isObject = (typeof tx === 'object' && tx !== null) || typeof tx === 'function';
    if (!isObject || isMessage(tx)) {
      const got = isObject ? 'a message' : describeValue(tx);
      throw new ConfigurationError([`outbox.add takes your open transaction first, then messages, got ${got}`]);
    }
    if (this.store.isPool?.(tx) === true) {
      throw new ConfigurationError([
        'outbox.add received a pool, so a rollback would not remove the message; pass the client that holds your transaction',
      ]);
    }
  }
}

/** An outbox for a database with an asynchronous driver. */
export class AsyncOutbox<Tx> extends Outbox<Tx> {
  /**
   * Adds messages to your transaction `tx`. Await this before committing. The messages are published only if `tx`
   * commits. Messages with the same topic and key stay in the order added, unless their transactions overlap.
   * @throws PulseworkError PUBLISH_REFUSED if any message is invalid, in which case none is added. ILLEGAL_STATE if `tx`
   * has no open transaction, and CONFIGURATION_INVALID if it is a pool. Database errors propagate.
   */
  async add(tx: Tx, ...messages: readonly OutgoingMessage[]): Promise<void> {
    const records = this.recordsOf(tx, messages);
    // No await before the store's call: if the caller forgets to await this, its next statement may end the transaction.
    if (records.every((record): record is OutboxRecord => !isPromise(record))) {
      if (records.length > 0) await this.store.append(tx, records);
      return;
    }
    const ready = Promise.all(records.map(async (record) => record));
    catchIfPromise(ready);
    await (this.store.appendWhenReady?.(tx, ready) ?? this.store.append(tx, await ready));
  }
}

/** An outbox for a synchronous database. Works inside `database.transaction(() => ...)`, which forbids promises. */
export class SyncOutbox<Tx> extends Outbox<Tx> {
  /**
   * Adds messages to your transaction `tx`. They are published only if `tx` commits, in the order added for each topic
   * and key.
   * @throws PulseworkError PUBLISH_REFUSED if any message is invalid or has an asynchronous schema (call `prepare`
   * first), in which case none is added. ILLEGAL_STATE if `tx` has no open transaction. Database errors propagate.
   */
  add(tx: Tx, ...messages: readonly OutgoingMessage[]): void {
    const records = this.recordsOf(tx, messages).map((record, index) => {
      if (!isPromise(record)) return record;
      catchIfPromise(record);
      const name = JSON.stringify(messages[index]?.topic.name);
      const rule = `message for topic ${name}: an asynchronous schema cannot be validated in a synchronous transaction`;
      throw new PulseworkError(
        'PUBLISH_REFUSED',
        `${rule}; call "await outbox.prepare(message)" first and add the result`,
      );
    });
    if (records.length > 0) void this.store.append(tx, records);
  }
}

/** Whether the message is a workflow event, such as a start or a step's reply. */
function isEventMessage({ topic, payload }: OutgoingMessage): boolean {
  return isWorkflowEvent(topic.name, payload);
}

/** Also true for an array of messages. */
function isMessage(value: unknown): boolean {
  if (Array.isArray(value)) return isMessage(value[0]);
  return typeof value === 'object' && value !== null && 'topic' in value && 'payload' in value && 'options' in value;
}

/** The id is random, because a restored or copied database repeats its row ids. An id that the message has is kept. */
function withMessageId(message: EncodedMessage): EncodedMessage {
  if (message.properties[MESSAGE_ID_PROPERTY] !== undefined) return message;
  const properties = copyProperties(message.properties);
  properties[MESSAGE_ID_PROPERTY] = `outbox/${randomId()}`;
  return { ...message, properties };
}

/** A trace context that the caller put on the message is kept. */
function withTraceContext(message: EncodedMessage, context: MessageProperties | undefined): EncodedMessage {
  if (context === undefined || Object.hasOwn(message.properties, 'traceparent')) return message;
  return { ...message, properties: { ...context, ...message.properties } };
}

/** Rejects an invalid name while the caller can still see the error. @throws PulseworkError PUBLISH_REFUSED */
function checkTopicName({ topic, replyTo }: OutgoingMessage): void {
  try {
    if (replyTo === undefined) fullTopicOrSegmentName(topic.name);
    else fullTopicName(replyTo);
  } catch (error) {
    const rule = `message for topic ${JSON.stringify(replyTo ?? topic.name)}: the topic name is invalid`;
    throw new PulseworkError('PUBLISH_REFUSED', rule, { cause: error });
  }
}

function toRefusedMessage({ id, topic, orderedBy, payload, reason, refusedMs }: RefusedRow): RefusedMessage {
  return { id, topic, key: orderedBy, payload, reason, refusedMs };
}
