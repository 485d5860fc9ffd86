// Validates and encodes an outgoing payload, and checks that it can be read back.
import { isPromise } from '../../core/base/async/is-promise.js';
import { PulseworkError, toError } from '../../core/base/errors.js';
import { bytesCodec, encodeIntoPooledBuffer, textCodec, type EncodedPayload } from '../../core/message/codec.js';
import {
  EMPTY_PROTOBUF_PROBLEM,
  EMPTY_STRING_PROBLEM,
  isEmptyProtobufValue,
  isEmptyString,
} from '../../core/message/compacted-topics.js';
import type { OutgoingMessage, Topic } from '../../core/message/topic.js';
import { encodeEventPayload, isWorkflowEvent, type WorkflowCodec } from '../../core/formats/workflow-codec.js';
import { markRefusedValue } from '../../core/base/refused-value.js';
import type { Logger } from '../../ports/logger.js';
import type { CreationHooks } from './creation-hooks.js';
import {
  describeConversions,
  describeDroppedContent,
  findLossyConversions,
  type LossyConversions,
} from './lossy-json.js';
import {
  DecodeFailure,
  andThen,
  isPromiseLike,
  formatValidationIssues,
  decodePayload,
  type PayloadReader,
} from './payload.js';
import type { StandardSchemaV1 } from '@standard-schema/spec';

/** The runtime on whose behalf a message is encoded. */
export interface EncodingContext {
  readonly logger: Logger;
  readonly workflowCodec?: WorkflowCodec | undefined;
  /** Undefined unless a plugin has `onCreate`. */
  readonly creationHooks?: CreationHooks | undefined;
  /** How each of its handlers reads the topic. @param topic the name that was passed to `topic()`. */
  readersOf(topic: string): readonly PayloadReader[];
  /** Whether a table of the application reads the topic. @param topic the name that was passed to `topic()`. */
  readonly hasTable?: ((topic: string) => boolean) | undefined;
  /** Whether an extension of the runtime subscribes to the topic. @param topic the full name. */
  readonly extensionConsumes?: ((topic: string) => boolean) | undefined;
}

const encodingContextByOutbox: WeakMap<object, EncodingContext> = new WeakMap();

export function attachEncodingContext(outbox: object, context: EncodingContext): void {
  encodingContextByOutbox.set(outbox, context);
}

/** The context of the runtime that relays the outbox, if it runs in this process. */
export function encodingContextOf(outbox: object): EncodingContext | undefined {
  return encodingContextByOutbox.get(outbox);
}

type EncodeResult = EncodedPayload | Promise<EncodedPayload>;

const TOMBSTONE: EncodedPayload = { payload: null };
const VALIDATOR_OUTPUT_INVALID_TEXT =
  'the output of the validator is not valid as its input; remove the transform or "encode: output"';
const MAX_TOPICS_WARNED = 1_000;
/** Copies of a context share its logger. */
const warnedTopicsByLogger: WeakMap<Logger, Set<string>> = new WeakMap();

/** Returns a promise only if a validator does. @throws PulseworkError PUBLISH_REFUSED */
export function encodePayload(outgoing: OutgoingMessage, audience: EncodingContext | undefined): EncodeResult {
  const { topic, payload } = outgoing;
  if (payload === null && topic.tombstones === true) return TOMBSTONE;
  const result = topic.schema?.['~standard'].validate(payload) ?? { value: payload };
  if (isPromiseLike(result)) return Promise.resolve(result).then((late) => encodeValidated(outgoing, late, audience));
  return encodeValidated(outgoing, result, audience);
}

function encodeValidated(
  outgoing: OutgoingMessage,
  result: StandardSchemaV1.Result<unknown>,
  audience: EncodingContext | undefined,
): EncodeResult {
  const { topic } = outgoing;
  if (result.issues !== undefined) {
    throw publishRefusedError(
      topic.name,
      `payload does not match its schema: ${formatValidationIssues(result.issues)}`,
    );
  }
  const value = topic.encode === 'output' ? result.value : outgoing.payload;
  // Stamping applies the workflow codec.
  if (audience?.workflowCodec !== undefined && isWorkflowEvent(topic.name, value)) {
    return { payload: encodeEventPayload(value, undefined) };
  }
  const encoded = encode(outgoing, value);
  if (encoded.payload?.length === 0) assertNotMistakenForTombstone(outgoing, encoded, audience);
  const changes = topic.codec.writesPlainJson === true ? findLossyConversions(value) : undefined;
  // Ignore changes to fields that the validator strips.
  const loss = describeDroppedContent(changes, result);
  if (loss !== undefined) throw markRefusedValue(publishRefusedError(topic.name, loss));
  const isTransformed = topic.encode === 'output' && topic.schema !== undefined;
  if (audience === undefined || (changes === undefined && !isTransformed)) return encoded;
  return checkHandlersCanDecode(topic, encoded, changes, audience);
}

function assertNotMistakenForTombstone(
  { topic, options }: OutgoingMessage,
  { payload, key }: EncodedPayload,
  audience: EncodingContext | undefined,
): void {
  const message = { payload, key: key ?? options.key };
  const schema = topic.codec.pulsar?.schema;
  if (topic.tombstones === true && isEmptyProtobufValue(message, schema)) {
    throw publishRefusedError(topic.name, EMPTY_PROTOBUF_PROBLEM);
  }
  if (isEmptyString(message, topic.codec, schema) && mayHaveTable(topic, audience)) {
    throw markRefusedValue(publishRefusedError(topic.name, EMPTY_STRING_PROBLEM));
  }
}

/** The table may be in another application, and only compacted topics need tombstones. */
export function mayHaveTable(
  { name, tombstones }: OutgoingMessage['topic'],
  audience: EncodingContext | undefined,
): boolean {
  return tombstones === true || audience?.hasTable?.(name) === true;
}

function encode({ topic: { name, codec }, options }: OutgoingMessage, value: unknown): EncodedPayload {
  // These codecs have no other way to write null.
  if (value === null && options.key !== undefined && (codec === textCodec || codec === bytesCodec)) return TOMBSTONE;
  try {
    if (codec.pulsar?.encodeWithKey === undefined) return { payload: encodeIntoPooledBuffer(codec, value) };
    if (options.key !== undefined) throw new TypeError('the message key comes from the payload; omit the "key" option');
    return codec.pulsar.encodeWithKey(value);
  } catch (error) {
    throw publishRefusedError(name, `payload cannot be encoded as ${codec.name}: ${toError(error).message}`, error);
  }
}

/** Rejects a payload that a local handler would dead-letter. Other consumers may read it, so they only cause a warning. */
function checkHandlersCanDecode(
  topic: Topic<never>,
  encoded: EncodedPayload,
  changes: LossyConversions | undefined,
  audience: EncodingContext,
): EncodeResult {
  const message = { ...encoded, schema: topic.codec.pulsar?.schema };
  const readers = audience.readersOf(topic.name);
  const reading = [topic, ...readers].map((reader) => tryDecode(message, reader));
  return andThen(reading.some(isPromiseLike) ? Promise.all(reading) : reading, ([own, ...handlers]) => {
    const problem = (): string =>
      changes === undefined ? VALIDATOR_OUTPUT_INVALID_TEXT : describeConversions(changes, 3).join('; ');
    // If the topic's own validator reads the payload back, a stricter handler rejects it for another reason.
    const isIntact = topic.schema !== undefined && !(own instanceof DecodeFailure);
    if (isIntact && describeDroppedContent(changes) === undefined) return encoded;
    const [first] = handlers;
    if (!isIntact && first instanceof DecodeFailure && handlers.every((read) => read instanceof DecodeFailure)) {
      throw publishRefusedError(topic.name, `${problem()}. Its handler could not read it: ${first.error.message}`);
    }
    warnOnce(audience, topic.name, problem);
    return encoded;
  });
}

/** A validator that throws is a fault of its handler, and says nothing about the payload. */
function tryDecode(message: EncodedPayload, reader: PayloadReader): unknown {
  try {
    const read = decodePayload(message, reader);
    return isPromise(read) ? read.catch(() => undefined) : read;
  } catch {
    return undefined;
  }
}

function warnOnce(audience: EncodingContext, topic: string, problem: () => string): void {
  const warned = warnedTopicsByLogger.get(audience.logger) ?? new Set();
  if (warned.has(topic) || warned.size >= MAX_TOPICS_WARNED) return;
  warnedTopicsByLogger.set(audience.logger, warned.add(topic));
  audience.logger.warn('consumers will not read back the value that was published', { topic, problem: problem() });
}

export function publishRefusedError(topic: string, rule: string, cause?: unknown): PulseworkError {
  return new PulseworkError('PUBLISH_REFUSED', `message for topic ${JSON.stringify(topic)}: ${rule}`, { cause });
}
