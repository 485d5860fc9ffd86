// OpenTelemetry options and their validation.
import type { MeterProvider, TextMapPropagator, TracerProvider } from '@opentelemetry/api';
import { describeValue } from '../core/base/errors.js';
import { OptionChecker, withoutUndefined } from '../core/base/options.js';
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

const DEFAULTS = {
  traceMode: 'parent',
  semconv: '1.44',
  settleSpans: 'off',
  acknowledgeDuration: false,
  payloadSize: false,
  maxHandlers: 100,
  serverAddress: undefined,
  serverPort: undefined,
  redact: undefined,
  tracerProvider: undefined,
  meterProvider: undefined,
  propagator: undefined,
} as const;

type OptionName = keyof OpenTelemetryOptions;
export type ResolvedOptions = {
  readonly [K in OptionName]-?: (typeof DEFAULTS)[K] extends undefined
    ? OpenTelemetryOptions[K]
    : Exclude<OpenTelemetryOptions[K], undefined>;
};

/** @throws ConfigurationError that lists every problem. */
export function resolveOpenTelemetryOptions(options: OpenTelemetryOptions): ResolvedOptions {
  const check = new OptionChecker('openTelemetry()');
  const given: unknown = options;
  if (check.object('options', given, '{ traceMode }')) {
    check.unknownOptions(given, Object.keys(DEFAULTS));
    checkOptionValues(options, check);
  }
  check.throwIfAny();
  return { ...DEFAULTS, ...withoutUndefined(options) };
}

function checkOptionValues(options: OpenTelemetryOptions, check: OptionChecker): void {
  check.oneOf('traceMode', options.traceMode, ['parent', 'link']);
  check.oneOf('semconv', options.semconv, ['1.44', '1.45', 'dup']);
  check.oneOf('settleSpans', options.settleSpans, ['off', 'errors', 'all']);
  check.boolean('acknowledgeDuration', options.acknowledgeDuration);
  check.boolean('payloadSize', options.payloadSize);
  check.positiveInteger('maxHandlers', options.maxHandlers);
  check.nonEmptyString('serverAddress', options.serverAddress);
  checkServerPort(options.serverPort, check);
  if (options.serverPort !== undefined && options.serverAddress === undefined)
    check.problem('"serverPort" requires "serverAddress"');
  checkRedact(options.redact, check);
  check.methods(
    'tracerProvider',
    options.tracerProvider,
    ['getTracer'],
    'new TracerProvider(...) from an OpenTelemetry SDK',
  );
  check.methods(
    'meterProvider',
    options.meterProvider,
    ['getMeter'],
    'new MeterProvider(...) from an OpenTelemetry SDK',
  );
  const propagator = ['inject', 'extract', 'fields'];
  check.methods('propagator', options.propagator, propagator, 'new W3CTraceContextPropagator()');
}

function checkServerPort(port: unknown, check: OptionChecker): void {
  if (port === undefined) return;
  if (typeof port === 'number' && Number.isInteger(port) && port >= 1 && port <= 65_535) return;
  check.problem(`"serverPort" must be an integer from 1 to 65535, got ${describeValue(port)}`);
}
