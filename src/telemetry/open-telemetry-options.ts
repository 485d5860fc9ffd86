// OpenTelemetry options and their validation.
import type { MeterProvider, TextMapPropagator, TracerProvider } from '@opentelemetry/api';
import {
  checkOptionsArgument,
  option,
  withDefaults,
  type OptionTable,
  type WithDefaults,
} from '../core/base/option-table.js';
import { OptionChecker } from '../core/base/options.js';
import { checkRedact, type Redact } from '../core/outcome/redaction.js';

export interface OpenTelemetryOptions {
  /**
   * How a handler's span relates to the publish span, to which it is always linked. `parent` makes it a child in the
   * same trace, like the Java agent and client. `link` starts a new trace, which suits large fan-outs and independent
   * sampling.
   * @default 'parent'
   */
  readonly traceMode?: 'parent' | 'link' | undefined;
  /**
   * The messaging conventions version: 1.44 uses `messaging.system` and 1.45 uses `messaging.system.name`. `dup` writes
   * both during a migration.
   * @default '1.44'
   */
  readonly semconv?: '1.44' | '1.45' | 'dup' | undefined;
  /** Adds `ack <topic>` child spans for all acknowledgements, or only for failed ones. @default 'off' */
  readonly settleSpans?: 'off' | 'errors' | 'all' | undefined;
  /**
   * Also measures acknowledgements in `messaging.client.operation.duration`. It costs as much as measuring the handler
   * does (3 microseconds a message with SDK 2.12). @default false
   */
  readonly acknowledgeDuration?: boolean | undefined;
  /** Adds `messaging.message.body.size` (bytes) to spans. @default false */
  readonly payloadSize?: boolean | undefined;
  /**
   * Limits metric cardinality: the number of handler and topic pairs, and of publish topics. Further ones are reported
   * as `_other`. Spans keep the real names.
   * @default 100
   */
  readonly maxHandlers?: number | undefined;
  /** `server.address` of spans and metrics: the host of the service URL. @default none */
  readonly serverAddress?: string | undefined;
  /** `server.port`, with `serverAddress`. @default none */
  readonly serverPort?: number | undefined;
  /** Redacts error text on spans, in the same way as for dead letters. @default nothing is redacted */
  readonly redact?: Redact | undefined;
  /** @default the global provider at the time of `Runtime.start` */
  readonly tracerProvider?: TracerProvider | undefined;
  /** @default the global provider at the time of `Runtime.start` */
  readonly meterProvider?: MeterProvider | undefined;
  /** Reads and writes the context in message properties. @default the global one, usually W3C's */
  readonly propagator?: TextMapPropagator | undefined;
}

const OPEN_TELEMETRY_OPTIONS = {
  traceMode: option.oneOf(['parent', 'link'], { default: 'parent' }),
  semconv: option.oneOf(['1.44', '1.45', 'dup'], { default: '1.44' }),
  settleSpans: option.oneOf(['off', 'errors', 'all'], { default: 'off' }),
  acknowledgeDuration: option.boolean({ default: false }),
  payloadSize: option.boolean({ default: false }),
  maxHandlers: option.positiveInteger({ default: 100 }),
  serverAddress: option.nonEmptyString(),
  serverPort: option.port(1),
  redact: option.custom((check, _, value) => checkRedact(value, check)),
  tracerProvider: option.methods(['getTracer'], 'new TracerProvider(...) from an OpenTelemetry SDK'),
  meterProvider: option.methods(['getMeter'], 'new MeterProvider(...) from an OpenTelemetry SDK'),
  propagator: option.methods(['inject', 'extract', 'fields'], 'new W3CTraceContextPropagator()'),
} satisfies OptionTable<OpenTelemetryOptions>;

export type ResolvedOptions = WithDefaults<OpenTelemetryOptions, typeof OPEN_TELEMETRY_OPTIONS>;

/** @throws ConfigurationError that lists every problem. */
export function resolveOpenTelemetryOptions(options: OpenTelemetryOptions): ResolvedOptions {
  const check = new OptionChecker('openTelemetry()');
  checkOptionsArgument(OPEN_TELEMETRY_OPTIONS, options, check, '{ traceMode }');
  if (options.serverPort !== undefined && options.serverAddress === undefined) {
    check.problem('"serverPort" requires "serverAddress"');
  }
  check.throwIfAny();
  return withDefaults(OPEN_TELEMETRY_OPTIONS, options);
}
