// Attaches the writer's schema to received messages. A failed lookup fails `receive`, which the receiver reports as a stall
// and retries. The message waits here meanwhile, so it keeps its place and uses no attempt.
import { findByOrigin } from '../../core/message/origin.js';
import { isPromise } from '../../core/base/async/is-promise.js';
import { PulseworkError, isClosedError, toError } from '../../core/base/errors.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { Subscription, Transport } from '../../ports/transport.js';
import { WriterSchemas } from '../../core/client/writer-schemas.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { SchemaInfo } from '../../core/message/schemas/schema-info.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import type { ArrivedMessage } from '../state/arrived-message.js';

type MessageSource = Pick<Subscription, 'receive'>;

/** Returns `source` itself unless the handler has a schema codec. */
export function withWriterSchemas(
  source: MessageSource,
  plan: HandlerPlan,
  registry: Pick<Transport, 'schemaOf'>,
): MessageSource {
  const readers = [...plan.readers.values(), plan.patternReader];
  if (readers.every((reader) => reader?.codec.pulsar === undefined)) return source;
  const schemas = new WriterSchemas(registry);
  let waiting: ReceivedMessage | undefined;
  return {
    async receive(signal) {
      const message = (waiting ??= await source.receive(signal));
      if (message === undefined || signal.aborted) return undefined;
      const found =
        registry.schemaOf === undefined ? handlerSchemaFor(message, plan) : schemas.schemaOfMessage(message);
      const schema = isPromise(found)
        ? await found.catch((error: unknown) => throwSchemaLookupError(message, error))
        : found;
      waiting = undefined;
      if (schema !== 'deleted') return withSchema(message, schema);
      return { ...message, unreadable: `its schema version 0x${message.schemaVersion} was deleted from the registry` };
    },
  };
}

/** Hot path: a copy with an added property would slow down every later stage that reads the message. */
function withSchema(message: ReceivedMessage, schema: SchemaInfo | undefined): ReceivedMessage {
  if (schema === message.schema) return message;
  if (!Object.isExtensible(message)) return { ...message, schema };
  (message as { schema: SchemaInfo | undefined }).schema = schema;
  return message;
}

/** Without a registry, the handler's schema is the best guess: the broker accepted it as compatible. */
function handlerSchemaFor(
  { id, letter }: ArrivedMessage,
  { readers, patternReader }: HandlerPlan,
): SchemaInfo | undefined {
  const reader =
    patternReader ??
    readers.get(id.topic) ??
    (letter === undefined ? readers.get(withoutPartition(id.topic)) : findByOrigin(readers, letter));
  return reader?.codec.pulsar?.schema;
}

function throwSchemaLookupError({ id }: ReceivedMessage, thrown: unknown): never {
  const cause = toError(thrown);
  if (isClosedError(cause)) throw cause;
  const code = cause instanceof PulseworkError ? cause.code : 'BROKER_ERROR';
  throw new PulseworkError(code, `cannot fetch the schema of ${id.topic}: ${cause.message}`, { cause });
}
