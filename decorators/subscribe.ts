// The `@Subscribe` method decorator, which type-checks a method against its source.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { ConfigurationError } from '../src/index.js';
import type {
  BatchHandlerFunction,
  BatchOptions,
  HandlerFunction,
  HandlerOptions,
  PayloadOf,
  Source,
  SourceCodec,
  SourcePayload,
} from '../src/index.js';
import { recordMethod } from './class-record.js';

/** Options for one handler method. Omitted options come from the class's `@Handler`. */
export interface SubscribeOptions extends HandlerOptions {
  /** The subscription name. @default the name set in `@Handler` */
  readonly subscription?: string | undefined;
  /**
   * Makes the method a batch handler. It receives `readonly Delivery<Payload>[]` and returns one outcome for the batch
   * or one per message.
   */
  readonly batch?: BatchOptions | undefined;
}

/** Options for a method that handles one message at a time. */
type SingleOptions = SubscribeOptions & { readonly batch?: undefined };
type BatchSubscribeOptions = SubscribeOptions & { readonly batch: BatchOptions };

/**
 * Decorates instance methods that accept a `Delivery<Payload>` (or nothing) and always return an Outcome. The
 * descriptor carries the method's type. `prototype?: never` excludes static methods.
 */
export type HandlerMethodDecorator<Payload> = <Method extends HandlerFunction<Payload>>(
  prototype: object & { readonly prototype?: never },
  method: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void;

/**
 * Decorates methods that accept `readonly Delivery<Payload>[]` and return one outcome for the batch or one per message.
 */
export type BatchMethodDecorator<Payload> = <Method extends BatchHandlerFunction<Payload>>(
  prototype: object & { readonly prototype?: never },
  method: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void;

/**
 * Subscribes a method to `source`: a topic, an array of topics, a topic name or `{ pattern }`. The payload type comes
 * from the topics. For a name or pattern it comes from the `payload` schema, or is `unknown` without one. With `batch`,
 * the method receives an array of deliveries. Each `@Subscribe` on a method creates a separate handler. See `Handler`
 * for an example.
 * @throws ConfigurationError if it is not applied to a method, or `experimentalDecorators` is off
 */
export function Subscribe<Schema extends StandardSchemaV1>(
  source: string | { readonly pattern: RegExp },
  options: BatchSubscribeOptions & SourcePayload<Schema> & { readonly payload: Schema },
): BatchMethodDecorator<StandardSchemaV1.InferOutput<Schema>>;
export function Subscribe<const S extends Source, T = unknown>(
  source: S,
  options: BatchSubscribeOptions & SourceCodec<T>,
): BatchMethodDecorator<PayloadOf<S, T>>;
export function Subscribe<Schema extends StandardSchemaV1>(
  source: string | { readonly pattern: RegExp },
  options: SingleOptions & SourcePayload<Schema> & { readonly payload: Schema },
): HandlerMethodDecorator<StandardSchemaV1.InferOutput<Schema>>;
// The most common overload is last, because the compiler reports that one when none matches.
export function Subscribe<const S extends Source, T = unknown>(
  source: S,
  options?: SingleOptions & SourceCodec<T>,
): HandlerMethodDecorator<PayloadOf<S, T>>;
export function Subscribe(
  source: Source,
  options: SubscribeOptions & SourcePayload = {},
): HandlerMethodDecorator<never> & BatchMethodDecorator<never> {
  return (prototype: object, method: string | symbol, descriptor: unknown) => {
    // Without `experimentalDecorators` the compiler passes two arguments, and neither is the class or method name.
    if (descriptor === undefined) throw notOnMethod(method);
    recordMethod(typeof prototype === 'function' ? prototype : prototype.constructor, { method, source, options });
  };
}

function notOnMethod(method: unknown): ConfigurationError {
  const place = typeof method === 'string' ? ` on ${JSON.stringify(method)}` : '';
  return new ConfigurationError([
    `@Subscribe${place} must be on a method and compiled as a legacy decorator: set "experimentalDecorators": true in the tsconfig.json that includes the file, or use defineHandler(); tsx reads the tsconfig.json of the folder it is started in, or the one given with --tsconfig`,
  ]);
}
