// Turns a message into the value that a table keeps for its key.
import { toError } from '../../core/base/errors.js';
import { WriterSchemas, type SchemaRegistry } from '../../core/client/writer-schemas.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import { DecodeFailure, andThen, decodePayload, isPromiseLike } from '../base/payload.js';
import type { RestorePayload } from '../hooks/receive-hooks.js';
import type { TablePlan } from '../plan/table-plans.js';

export interface TableDecoderServices {
  readonly registry: SchemaRegistry;
  /** The `onReceive` hooks of the runtime's plugins. */
  readonly restorePayload: RestorePayload | undefined;
  readonly signal: AbortSignal;
  /** Called with the size of each payload that the plugins return. */
  readonly onRestored?: ((length: number) => void) | undefined;
}

/**
 * The result returns the value, undefined for a tombstone, or a DecodeFailure. It is asynchronous only if a lookup, a
 * plugin or the validator is. It throws if a lookup or a plugin fails, because the value may be valid.
 */
export function createTableDecoder(
  { table: { topic: declared }, topic }: TablePlan,
  { registry, restorePayload, signal, onRestored }: TableDecoderServices,
): (message: ReceivedMessage) => unknown {
  const reader = { codec: declared.codec, schema: declared.schema, tombstones: true };
  const schemas = reader.codec.pulsar && new WriterSchemas(registry);
  const unwrap = (decoded: unknown): unknown => decoded ?? undefined;
  const decode = (message: ReceivedMessage): unknown => {
    try {
      const decoded = decodePayload(message, reader);
      return isPromiseLike(decoded) ? Promise.resolve(decoded).then(unwrap, validatorFailure) : unwrap(decoded);
    } catch (error) {
      return validatorFailure(error);
    }
  };
  const decodeWithSchema =
    schemas === undefined
      ? decode
      : (message: ReceivedMessage): unknown =>
          andThen(schemas.schemaOfMessage(message), (schema) =>
            schema === 'deleted'
              ? new DecodeFailure(`its schema version 0x${message.schemaVersion} was deleted from the registry`)
              : decode({ ...message, schema }),
          );
  return (message) => {
    if (message.unreadable !== undefined) return new DecodeFailure(message.unreadable);
    // Compaction also treats an empty payload as a tombstone.
    if (message.payload === null || message.payload.length === 0) return undefined;
    if (restorePayload === undefined) return decodeWithSchema(message);
    const restoring = restorePayload({ message, originTopic: topic, attempt: 1 }, { signal });
    return andThen(restoring, (payload) => {
      onRestored?.(payload?.length ?? 0);
      return decodeWithSchema({ ...message, payload });
    });
  };
}

/** Whether the message deletes its key although its producer may have meant a value, such as a Protobuf `false`. */
export function isAmbiguousTombstone({ table }: TablePlan, { payload, key }: ReceivedMessage): boolean {
  if (payload?.length !== 0) return false;
  const { codec } = table.topic;
  const decoded = decodePayload({ payload, key, schema: codec.pulsar?.schema }, { codec, schema: undefined });
  return decoded !== null && !(decoded instanceof DecodeFailure);
}

function validatorFailure(error: unknown): DecodeFailure {
  return new DecodeFailure(`its validator threw: ${toError(error).message}`, error);
}
