// Publishes JSON or NDJSON input and reports exactly which records the broker confirmed.
import { TransportError, toError } from '../../core/base/errors.js';
import { checkOptionsArgument, option, type OptionTable } from '../../core/base/option-table.js';
import { OptionChecker } from '../../core/base/options.js';
import { estimateMessageBytes } from '../../core/message/message-bytes.js';
import type { EncodedMessage } from '../../core/message/message.js';
import { copyProperties, propertyProblems } from '../../core/message/properties.js';
import {
  EMPTY_PROTOBUF_PROBLEM,
  EMPTY_STRING_PROBLEM,
  isEmptyProtobufValue,
  isEmptyString,
  withoutEncryptedBatches,
} from '../../core/message/compacted-topics.js';
import { fullTopicName } from '../../core/message/topic-name.js';
import type { Topic } from '../../core/message/topic.js';
import type { Publisher, Transport } from '../../ports/transport.js';
import { DecodeFailure, decodePayload } from '../../handlers/base/payload.js';
import { RawJsonNumber, identifiesDouble, parseLossless } from '../../schemas/lossless-json-codec.js';
import { createJsonEncoder, type JsonEncoder } from './json-encoder.js';
import { readJsonRecords, type JsonRecord } from './json-input.js';
import type { HandlerPlan } from '../../handlers/plan/handler-plan.js';
import { FirstSubscriptions } from '../../handlers/publish/first-subscriptions.js';
import { InputError, type ByteSource } from './text-lines.js';

export interface PublishJsonOptions {
  /** The caller closes it. */
  readonly transport: Transport;
  /** A short or full topic name. */
  readonly topic: string;
  /** The bytes of the input, such as a file stream. */
  readonly input: ByteSource;
  /** Supplies the codec, validator and producer options. @default the topic's registered schema, or plain JSON */
  readonly declaration?: Topic<never> | undefined;
  /** The config's handlers, whose subscriptions are created first. @internal */
  readonly handlerPlans?: readonly HandlerPlan[] | undefined;
  /** Whether a table of the config reads the topic. @internal */
  readonly hasTable?: boolean | undefined;
  /** Whether to run the validator of `declaration`. @default true */
  readonly validate?: boolean | undefined;
  /** The key of every message. */
  readonly key?: string | undefined;
  /** The field that holds each message's key, such as `customer.id`. */
  readonly keyField?: string | undefined;
  /** The properties of every message. */
  readonly properties?: Readonly<Record<string, string>> | undefined;
  /** Whether input that is a JSON array has one message per element. @default true */
  readonly split?: boolean | undefined;
  /** How many records to leave out at the start. @default 0 */
  readonly skip?: number | undefined;
  /** Checks the input without opening a producer. @default false */
  readonly dryRun?: boolean | undefined;
  /** Stops before the next record. */
  readonly signal?: AbortSignal | undefined;
  /** Receives the number of records so far. */
  readonly onProgress?: ((count: number) => void) | undefined;
}

/** Consecutive records, numbered from 1, and the lines on which the first and the last one start. */
export interface RecordRange {
  readonly firstRecord: number;
  readonly lastRecord: number;
  readonly firstLine: number;
  readonly lastLine: number;
}

export interface PublishReport {
  readonly topic: string;
  /** The number of confirmed messages, or of valid records in a dry run. */
  readonly count: number;
  readonly published: readonly RecordRange[];
  /** Records that were sent without a receipt. The broker may have stored them. */
  readonly unconfirmed: readonly RecordRange[];
  /** Why publishing stopped early. */
  readonly failure: { readonly error: Error; readonly line: number | undefined } | undefined;
}

const MAX_IN_FLIGHT = 500;
const MAX_BYTES_IN_FLIGHT = 16 * 1024 * 1024;

/**
 * Publishes each record in order and stops at the first invalid or rejected one. Check `failure` in the result.
 * @throws ConfigurationError or TransportError, only before anything is published.
 * @example
 * const report = await publishJson({ transport, topic: 'orders', input: createReadStream('orders.ndjson') });
 */
export async function publishJson(options: PublishJsonOptions): Promise<PublishReport> {
  const { transport, declaration, skip = 0, signal } = options;
  checkOptions(options);
  const topic = fullTopicName(options.topic);
  const encoder = await createJsonEncoder(declaration, await transport.schemaOf?.(topic));
  const request = { ...sharedProducerOptionsOf(declaration), schema: encoder.schema };
  const subscriptions = new FirstSubscriptions(transport, () => options.handlerPlans ?? []);
  const publisher = options.dryRun === true ? undefined : await subscriptions.openPublisher(topic, request);
  const sender = new RecordPublisher(publisher, options.onProgress);
  let number = skip;
  let stopped: PublishReport['failure'];
  try {
    for await (const record of readJsonRecords(options.input, options.split, skip)) {
      signal?.throwIfAborted();
      if (sender.failure !== undefined) break;
      await sender.send(await encodeRecord(record, encoder, options), ++number, record.line);
    }
  } catch (error) {
    stopped = { error: toError(error), line: error instanceof InputError ? error.line : undefined };
  }
  await sender.whenAllSettled;
  // Every receipt has arrived, so a failure to close must not replace the report.
  await publisher?.close().catch(() => undefined);
  const { publishedCount, publishedRanges, unconfirmedRanges } = sender;
  return {
    topic,
    count: publishedCount,
    published: publishedRanges,
    unconfirmed: unconfirmedRanges,
    failure: sender.failure ?? stopped,
  };
}

/**
 * For an error from before the first message. The text of a timeout leaves open whether the broker processed the request,
 * but that request was not a message.
 */
export function describeFailureBeforePublish(error: Error): string {
  return error instanceof TransportError && error.code === 'CALL_TIMED_OUT'
    ? 'the broker did not answer'
    : error.message;
}

/** The messages that `publishJson` would send. @throws InputError */
export async function encodeJsonMessages(options: PublishJsonOptions): Promise<EncodedMessage[]> {
  const { transport, topic, declaration, input, split } = options;
  const encoder = await createJsonEncoder(declaration, await transport.schemaOf?.(topic));
  const producer = declaration?.producer && sharedProducerOptionsOf(declaration);
  const messages: EncodedMessage[] = [];
  for await (const record of readJsonRecords(input, split, 0)) {
    messages.push({ ...(await encodeRecord(record, encoder, options)), producer });
  }
  return messages;
}

/** The application's producer may be connected under its name, and a table of another application may read the topic. */
function sharedProducerOptionsOf(declaration: Topic<never> | undefined): EncodedMessage['producer'] {
  return { ...withoutEncryptedBatches(declaration?.producer), producerName: undefined, accessMode: undefined };
}

const PUBLISH_JSON_OPTIONS = {
  transport: option.checkedSeparately({ required: 'a transport' }),
  topic: option.checkedSeparately({ required: 'a topic name' }),
  input: option.checkedSeparately({ required: 'a stream of bytes' }),
  declaration: option.checkedSeparately(),
  handlerPlans: option.checkedSeparately(),
  hasTable: option.checkedSeparately(),
  validate: option.checkedSeparately(),
  key: option.checkedSeparately(),
  keyField: option.checkedSeparately(),
  properties: option.checkedSeparately(),
  split: option.checkedSeparately(),
  skip: option.custom((check, name, value) => {
    if (value !== 0) check.positiveInteger(name, value);
  }),
  dryRun: option.checkedSeparately(),
  signal: option.checkedSeparately(),
  onProgress: option.checkedSeparately(),
} satisfies OptionTable<PublishJsonOptions>;

function checkOptions(options: PublishJsonOptions): void {
  const check = new OptionChecker('publishJson');
  checkOptionsArgument(PUBLISH_JSON_OPTIONS, options, check);
  if (options.key !== undefined && options.keyField !== undefined) check.problem('set "key" or "keyField", not both');
  check.problems.push(...propertyProblems(options.properties));
  check.throwIfAny();
}

async function encodeRecord(
  { text, line }: JsonRecord,
  encoder: JsonEncoder,
  options: PublishJsonOptions,
): Promise<EncodedMessage> {
  const { declaration, keyField, transport } = options;
  try {
    const encoded = encoder.encode(text);
    const read = declaration && options.validate !== false && (await decodePayload(encoded, declaration));
    if (read instanceof DecodeFailure) throw read.error;
    const key = keyField === undefined ? options.key : extractKeyAtPath(text, keyField);
    if (key !== undefined && encoded.key !== undefined) {
      throw new TypeError('this schema takes the key from the payload');
    }
    const message = { ...encoded, key: encoded.key ?? key, properties: copyProperties(options.properties) };
    assertKeepsKey(message, encoder, options);
    // With producer options, compression or chunking may make the message fit.
    if (declaration?.producer === undefined && estimateMessageBytes(message) > transport.maxMessageBytes) {
      throw new RangeError(`the message exceeds the broker's limit of ${transport.maxMessageBytes} bytes`);
    }
    return message;
  } catch (error) {
    throw new InputError(line, toError(error).message);
  }
}

function assertKeepsKey(message: EncodedMessage, { schema }: JsonEncoder, options: PublishJsonOptions): void {
  const { declaration, hasTable = false } = options;
  if (declaration === undefined) return;
  const hasTombstones = declaration.tombstones === true;
  if (hasTombstones && isEmptyProtobufValue(message, schema)) throw new TypeError(EMPTY_PROTOBUF_PROBLEM);
  if ((hasTombstones || hasTable) && isEmptyString(message, declaration.codec, schema)) {
    throw new TypeError(EMPTY_STRING_PROBLEM);
  }
}

function extractKeyAtPath(text: string, path: string): string {
  const key = path
    .split('.')
    .reduce((value, name) => (value as Record<string, unknown> | null)?.[name], parseLossless(text, true));
  // Data frames write whole numbers with a point, and rounding would give different ids the same key.
  if (key instanceof RawJsonNumber) {
    return identifiesDouble(key.text) ? String(Number(key.text)) : key.text.replace(/\.0+$/, '');
  }
  if (typeof key === 'string' || typeof key === 'number' || typeof key === 'bigint') return String(key);
  throw new TypeError(`the key field "${path}" is missing, or is not a string or a number`);
}

/** Pipelines messages and records their results in input order. */
class RecordPublisher {
  publishedCount = 0;
  readonly publishedRanges: RecordRange[] = [];
  readonly unconfirmedRanges: RecordRange[] = [];
  failure: PublishReport['failure'];
  whenAllSettled: Promise<void> = Promise.resolve();
  readonly #publisher: Publisher | undefined;
  readonly #onProgress: PublishJsonOptions['onProgress'];
  #inFlightCount = 0;
  #bytesInFlight = 0;

  constructor(publisher: Publisher | undefined, onProgress: PublishJsonOptions['onProgress']) {
    this.#publisher = publisher;
    this.#onProgress = onProgress;
  }

  async send(message: EncodedMessage, record: number, line: number): Promise<void> {
    this.#onProgress?.(this.publishedCount);
    if (this.#publisher === undefined) return void (this.publishedCount += 1);
    const bytes = message.payload?.length ?? 0;
    const result = this.#publisher.publish(message, this.#publisher.nextSequenceId()).then(() => undefined, toError);
    this.#inFlightCount += 1;
    this.#bytesInFlight += bytes;
    this.whenAllSettled = this.whenAllSettled.then(async () => {
      this.#recordResult(await result, record, line);
      this.#inFlightCount -= 1;
      this.#bytesInFlight -= bytes;
    });
    if (this.#inFlightCount >= MAX_IN_FLIGHT || this.#bytesInFlight >= MAX_BYTES_IN_FLIGHT) await this.whenAllSettled;
  }

  #recordResult(error: Error | undefined, record: number, line: number): void {
    if (error === undefined) this.publishedCount += 1;
    else this.failure ??= { error, line };
    if (error instanceof TransportError && (!error.sent || error.code === 'MESSAGE_TOO_LARGE')) return;
    const ranges = error === undefined ? this.publishedRanges : this.unconfirmedRanges;
    const extended = ranges.at(-1)?.lastRecord === record - 1 ? ranges.pop() : undefined;
    ranges.push({ firstRecord: record, firstLine: line, ...extended, lastRecord: record, lastLine: line });
  }
}
