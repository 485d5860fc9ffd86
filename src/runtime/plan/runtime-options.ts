// Runtime options, their defaults and their validation.
import type { HandlerClass, HandlerDefinition } from '../../core/handler/handler-definition.js';
import { describeValue } from '../../core/base/errors.js';
import { OptionChecker, seconds } from '../../core/base/options.js';
import { checkRedeliveryPolicy, type RedeliveryPolicyOptions } from '../../core/outcome/redelivery-policy.js';
import { DEFAULT_NAMESPACE, namespaceProblem } from '../../core/message/topic-name.js';
import type { AttemptStore } from '../../ports/attempt-store.js';
import { CLOCK_METHODS, type Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { Plugin } from '../../ports/plugin.js';
import type { Telemetry } from '../../ports/telemetry.js';
import type { Transport } from '../../ports/transport.js';
import { consoleLogger } from '../../system/console-logger.js';
import { systemEnvironment, type Environment } from '../../system/environment.js';
import { safeLogger } from '../../system/safe-logger.js';
import { systemClock } from '../../system/system-clock.js';
import type { HandlerResolver } from './handler-classes.js';
import { Outbox } from '../effects/outbox.js';

export interface RuntimeOptions {
  /** `embedded()`, or a transport to a Pulsar cluster. The runtime closes it at shutdown. */
  readonly transport: Transport;
  /** Decorated classes and results of `defineHandler`. May be empty if the process only publishes or runs workflows. */
  readonly handlers: readonly (HandlerDefinition | HandlerClass)[];
  /** Creates instances of handler classes, e.g. `inversifyResolver(container)`. @default `new HandlerClass()` */
  readonly resolve?: HandlerResolver | undefined;
  /** The `tenant/namespace` for short topic names. @default 'public/default' */
  readonly namespace?: string | undefined;
  /** Maps topic names in code to deployed names, before the namespace is added. @default unchanged */
  readonly topics?: ((name: string) => string) | undefined;
  /** The default retry policy. Handlers can override each field. @default exponential 1 s to 10 min, 10 deliveries */
  readonly redelivery?: RedeliveryPolicyOptions | undefined;
  readonly plugins?: readonly Plugin[] | undefined;
  /** E.g. `pinoLogger(pino())`. @default JSON lines on the console, level `PULSEWORK_LOG_LEVEL` or `info` */
  readonly logger?: Logger | undefined;
  /**
   * Maximum number of log lines with the same level, message and error class per handler in 10 s. Further lines are
   * suppressed and counted. `Infinity` disables the limit.
   * @default 100
   */
  readonly maxLogRepeats?: number | undefined;
  /** E.g. `openTelemetry()`. @default none; settlements are logged in any case */
  readonly telemetry?: Telemetry | undefined;
  /**
   * Persists attempt counts across crashes, so that a message that crashes the worker is dead-lettered. For example,
   * `fileAttemptStore({ path })`.
   * @default none: after a crash `attempt` is a lower bound
   */
  readonly attemptStore?: AttemptStore | undefined;
  /**
   * An outbox to relay, e.g. `postgresOutbox({ pool })`. The runtime stands by while another process relays it.
   * `handlers` may be empty.
   * @default none
   */
  readonly outbox?: Outbox | undefined;
  /** Milliseconds that `drain()` lets handlers finish; `Infinity` for no limit. @default 30 s */
  readonly drainDeadlineMs?: number | undefined;
  /** Timeout for a transport or store call, in milliseconds. @default 30 s */
  readonly callTimeoutMs?: number | undefined;
  /** How long duplicates of an acknowledged message are detected, in milliseconds. @default 10 s */
  readonly duplicateWindowMs?: number | undefined;
  /** The source of time and timers. @default the transport's clock, or else the system clock */
  readonly clock?: Clock | undefined;
  /**
   * Enables `currentDelivery()` inside handlers. Uses AsyncLocalStorage, which slows every promise in the process by
   * about 0.4 µs on Node 20.
   * @default false
   */
  readonly currentDelivery?: boolean | undefined;
  /** Returns a number in [0, 1), used for jitter. @default Math.random */
  readonly random?: (() => number) | undefined;
}

export interface ResolvedRuntimeOptions {
  readonly transport: Transport;
  readonly namespace: string;
  readonly topics: (name: string) => string;
  readonly redelivery: RedeliveryPolicyOptions | undefined;
  readonly plugins: readonly Plugin[];
  readonly logger: Logger;
  readonly maxLogRepeats: number;
  readonly telemetry: Telemetry | undefined;
  readonly attemptStore: AttemptStore | undefined;
  readonly outbox: Outbox | undefined;
  readonly drainDeadlineMs: number;
  readonly callTimeoutMs: number;
  readonly duplicateWindowMs: number;
  readonly currentDelivery: boolean;
  readonly clock: Clock;
  readonly environment: Environment;
}

export const DEFAULT_RUNTIME_OPTIONS = {
  maxLogRepeats: 100,
  drainDeadlineMs: seconds(30),
  callTimeoutMs: seconds(30),
  duplicateWindowMs: seconds(10),
} as const;

/** A telemetry object must have at least one of these methods. */
const TELEMETRY_METHODS = [
  'onStart',
  'startRun',
  'startBatch',
  'startPublish',
  'onSettled',
  'contextOf',
  'startActivation',
  'onWorkflow',
  'onWorkflowCounts',
  'onDrain',
  'onClose',
] as const satisfies readonly (keyof Telemetry)[];

export const RUNTIME_OPTION_NAMES = [
  'transport',
  'handlers',
  'resolve',
  'namespace',
  'topics',
  'redelivery',
  'plugins',
  'logger',
  'maxLogRepeats',
  'telemetry',
  'attemptStore',
  'outbox',
  'drainDeadlineMs',
  'callTimeoutMs',
  'duplicateWindowMs',
  'currentDelivery',
  'clock',
  'random',
] as const satisfies readonly (keyof RuntimeOptions)[];

export function resolveRuntimeOptions(options: RuntimeOptions): ResolvedRuntimeOptions {
  return {
    transport: options.transport,
    namespace: options.namespace ?? DEFAULT_NAMESPACE,
    topics: options.topics ?? ((name) => name),
    redelivery: options.redelivery,
    plugins: options.plugins ?? [],
    logger: safeLogger(options.logger ?? consoleLogger()),
    maxLogRepeats: options.maxLogRepeats ?? DEFAULT_RUNTIME_OPTIONS.maxLogRepeats,
    telemetry: options.telemetry,
    attemptStore: options.attemptStore,
    outbox: options.outbox,
    drainDeadlineMs: options.drainDeadlineMs ?? DEFAULT_RUNTIME_OPTIONS.drainDeadlineMs,
    callTimeoutMs: options.callTimeoutMs ?? DEFAULT_RUNTIME_OPTIONS.callTimeoutMs,
    duplicateWindowMs: options.duplicateWindowMs ?? DEFAULT_RUNTIME_OPTIONS.duplicateWindowMs,
    currentDelivery: options.currentDelivery ?? false,
    clock: options.clock ?? options.transport.clock ?? systemClock,
    environment: options.random === undefined ? systemEnvironment : { ...systemEnvironment, random: options.random },
  };
}

/** Validates the runtime's options. Handlers are validated separately. */
export function runtimeOptionProblems(options: RuntimeOptions): readonly string[] {
  const check = new OptionChecker('runtime');
  if (!check.object('options', options)) return check.problems;
  check.required(options, { transport: 'a transport such as embedded()', handlers: 'an array of handlers' });
  check.unknownOptions(options, RUNTIME_OPTION_NAMES);
  check.methods('transport', options.transport, ['subscribe', 'publisher', 'close'], 'e.g. embedded()');
  check.methods('clock', options.clock, CLOCK_METHODS, 'e.g. systemClock');
  const { clock, transport } = options as Partial<RuntimeOptions>;
  if (clock !== undefined && transport?.clock !== undefined && clock !== transport.clock) {
    check.problem('"clock" differs from the transport\'s clock, so delays would never end; remove the option');
  }
  check.methods('logger', options.logger, ['debug', 'info', 'warn', 'error'], 'e.g. consoleLogger()');
  if (options.maxLogRepeats !== Infinity) check.positiveInteger('maxLogRepeats', options.maxLogRepeats);
  check.anyMethod('telemetry', options.telemetry, TELEMETRY_METHODS, 'e.g. openTelemetry()');
  check.boolean('currentDelivery', options.currentDelivery);
  check.methods(
    'attemptStore',
    options.attemptStore,
    ['open', 'find', 'begin', 'end', 'delete', 'close'],
    'e.g. fileAttemptStore()',
  );
  if (options.outbox !== undefined && !((options.outbox as unknown) instanceof Outbox))
    check.problem(`"outbox" must be an outbox such as postgresOutbox(), got ${describeValue(options.outbox)}`);
  if (typeof options.resolve !== 'function') check.methods('resolve', options.resolve, ['resolve'], 'or a function');
  checkList('handlers', options.handlers, 'handler classes and results of defineHandler()', check);
  const namespace = options.namespace === undefined ? undefined : namespaceProblem(options.namespace);
  if (namespace !== undefined) check.problem(namespace);
  check.function('topics', options.topics);
  checkRedeliveryPolicy(options.redelivery, check);
  checkList('plugins', options.plugins, 'plugins', check);
  check.durationMs('drainDeadlineMs', options.drainDeadlineMs, { infinite: true });
  check.durationMs('callTimeoutMs', options.callTimeoutMs, { minMs: 1 });
  check.durationMs('duplicateWindowMs', options.duplicateWindowMs);
  check.function('random', options.random);
  return check.problems;
}

function checkList(name: string, value: unknown, of: string, check: OptionChecker): void {
  if (value === undefined || Array.isArray(value)) return;
  check.problem(`"${name}" must be an array of ${of}, got ${describeValue(value)}`);
}
