// Reads and decodes the messages of a topic without affecting its subscriptions.
import { isUtf8 } from 'node:buffer';
import { TransportError, toError } from '../../core/base/errors.js';
import type { PointInTime } from '../../core/base/temporal.js';
import { decodeMessage, textCodec, type Codec } from '../../core/message/codec.js';
import { formatMessageId } from '../../core/message/message-id.js';
import type { MessageKey, ReceivedMessage } from '../../core/message/message.js';
import { isNonPersistentTopic, fullTopicName } from '../../core/message/topic-name.js';
import { WriterSchemas } from '../../core/client/writer-schemas.js';
import { systemClock } from '../../system/system-clock.js';
import type { WireReader } from '../../pulsar/client/standalone/wire-reader.js';
import type { WireTransport } from '../../pulsar/client/wire-transport.js';
import { loadAutoCodec } from '../../schemas/installed-codec.js';

export interface TailOptions {
  /** A `wire()` transport. The caller closes it. */
  readonly transport: WireTransport;
  /** A short or full topic name. All partitions are read. */
  readonly topic: string;
  /** @default 'latest' */
  readonly from?: 'earliest' | 'latest' | PointInTime | undefined;
  /** Whether to wait for more messages at the end of the topic. @default true */
  readonly follow?: boolean | undefined;
  /** @default the schema of each message, otherwise JSON or text */
  readonly codec?: Codec | undefined;
  /** Ends the iteration. */
  readonly signal?: AbortSignal | undefined;
  /** Called once the reader is in position. */
  readonly onOpen?: (() => void) | undefined;
}

export interface TailedMessage {
  readonly id: string;
  /** Full name, with its partition. */
  readonly topic: string;
  readonly publishTime: Date;
  readonly key: MessageKey | undefined;
  readonly properties: Readonly<Record<string, string>>;
  /** The decoded value, or the bytes if they cannot be decoded. */
  readonly payload: unknown;
  readonly decodeError?: string | undefined;
}

/** Asking the broker for its last message costs a round trip, so it is done only after this much silence. */
const IDLE_BEFORE_END_CHECK_MS = 100;

/**
 * @throws TransportError TOPIC_NOT_FOUND if the topic does not exist. It is not created.
 * @example
 * for await (const { payload } of tailTopic({ transport, topic: 'orders' })) console.log(payload);
 */
export async function* tailTopic(options: TailOptions): AsyncGenerator<TailedMessage> {
  const { transport, from = 'latest', follow = true, signal = new AbortController().signal } = options;
  const topic = fullTopicName(options.topic);
  if (!isNonPersistentTopic(topic) && (await transport.client.inspector.topicExists(topic)) === false) {
    throw new TransportError('TOPIC_NOT_FOUND', `${topic} does not exist; check the name and the namespace`, {
      retriable: false,
    });
  }
  const codec = options.codec ?? (await loadAutoCodec());
  const schemas = new WriterSchemas(transport);
  const reader = await transport.client.reader({ topic, start: from, acceptsAnySchema: true });
  try {
    // A busy topic is never silent, so its end is fixed at the start.
    const isPastEnd = follow ? undefined : await reader.markEnd();
    options.onOpen?.();
    while (!signal.aborted) {
      const message = await (follow ? reader.read(signal) : readUntilEndOfTopic(reader, signal));
      if (message === undefined || isPastEnd?.(message.id) === true) return;
      const { id, key, properties } = message;
      const content = await decodeForDisplay(message, codec, schemas);
      yield {
        id: formatMessageId(id),
        topic: id.topic,
        publishTime: new Date(message.publishTimeMs),
        key,
        properties,
        ...content,
      };
    }
  } finally {
    await reader.close();
  }
}

async function readUntilEndOfTopic(reader: WireReader, signal: AbortSignal): Promise<ReceivedMessage | undefined> {
  do {
    const idle = new AbortController();
    const timer = systemClock.setTimer(IDLE_BEFORE_END_CHECK_MS, () => idle.abort());
    const message = await reader.read(idle.signal).finally(() => timer.cancel());
    if (message !== undefined) return message;
  } while (!signal.aborted && (await reader.hasMessageAvailable()));
  return undefined;
}

export async function decodeForDisplay(
  message: ReceivedMessage,
  codec: Codec,
  schemas: WriterSchemas,
): Promise<Pick<TailedMessage, 'payload' | 'decodeError'>> {
  try {
    if (message.unreadable !== undefined) throw new Error(message.unreadable);
    const schema = await schemas.schemaOfMessage(message);
    if (schema === 'deleted') throw new Error('its schema version was deleted from the registry');
    const payload = decodeMessage(codec, { ...message, schema });
    const isText = schema === undefined && payload instanceof Uint8Array && isUtf8(payload);
    return { payload: isText ? textCodec.decode(payload) : payload };
  } catch (error) {
    return { payload: message.payload, decodeError: toError(error).message };
  }
}
