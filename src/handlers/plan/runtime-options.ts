// Runtime options, their defaults and their validation.
import type { HandlerClass, HandlerDefinition } from '../../core/handler/handler-definition.js';
import {
  checkOptions,
  option,
  optionNames,
  withDefaults,
  type OptionTable,
  type WithDefaults,
} from '../../core/base/option-table.js';
import { OptionChecker, seconds } from '../../core/base/options.js';
import { tablesOption, type Table } from '../../core/handler/table.js';
import type { ErrorRule } from '../../core/outcome/outcome.js';
import { checkRedeliveryPolicy, type RedeliveryPolicyOptions } from '../../core/outcome/redelivery-policy.js';
import { DEFAULT_NAMESPACE, namespaceProblem } from '../../core/message/topic-name.js';
import type { WorkflowCodec } from '../../core/formats/workflow-codec.js';
import type { AttemptStore } from '../../ports/attempt-store.js';
import { CLOCK_METHODS, type Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { Plugin } from '../../ports/plugin.js';
import type { Telemetry } from '../../ports/telemetry.js';
import type { Transport } from '../../ports/transport.js';
import { consoleLogger } from '../../system/console-logger.js';
import { environmentWithRandom, systemEnvironment, type Environment } from '../../system/environment.js';
import { OutageLogger } from '../../reporting/outage-logger.js';
import { RedactRules } from '../../reporting/redact-rules.js';
import { withSharedRedaction } from '../../reporting/redacting-logger.js';
import { safeLogger } from '../../reporting/safe-logger.js';
import { withActiveTrace } from '../base/trace-logger.js';
import { systemClock } from '../../system/system-clock.js';
import type { HandlerResolver } from './handler-resolver.js';
import { HANDLER_OPTIONS } from './handler-options.js';
import { checkTransportHasReaders } from './table-plans.js';
import { Outbox } from '../effects/outbox.js';

export interface RuntimeOptions {
  /** `embedded()`, or a transport to a Pulsar cluster. The runtime closes it at shutdown. */
  readonly transport: Transport;
  /** Decorated classes and results of `defineHandler`. May be empty if the process only publishes or runs workflows. */
  readonly handlers: readonly (HandlerDefinition | HandlerClass)[];
  /** Tables to load at startup for code outside handlers, besides those that handlers list. @default none */
  readonly tables?: readonly Table[] | undefined;
  /** Creates instances of handler classes, e.g. `inversifyResolver(container)`. @default `new HandlerClass()` */
  readonly resolve?: HandlerResolver | undefined;
  /** The `tenant/namespace` for short topic names. @default 'public/default' */
  readonly namespace?: string | undefined;
  /** Maps topic names in code to deployed names, before the namespace is added. @default unchanged */
  readonly topics?: ((name: string) => string) | undefined;
  /** The default retry policy. Handlers can override each field. @default exponential 1 s to 10 min, 10 deliveries */
  readonly redelivery?: RedeliveryPolicyOptions | undefined;
  /**
   * Rules for all handlers and workflow triggers, for example for the errors of a plugin. A handler's own `onError` and
   * `outage` rules come first. The rules do not apply to steps or to the event topics of workflows.
   * @default []
   */
  readonly onError?: readonly ErrorRule[] | undefined;
  /**
   * Replicates the position of every subscription to the other clusters of its namespace, including those of triggers
   * and workflow events. A handler's `consumer` option overrides it. Broadcasts, and scalable and non-persistent topics,
   * are left out.
   * @default false
   */
  readonly replicateSubscriptionState?: boolean | undefined;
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
  /**
   * Reports the worker's status over the broker, and applies `pulsework pause` and the other commands for all workers.
   * `version` is the application's version, which `pulsework run` reads from package.json.
   * @default false
   */
  readonly status?: boolean | { readonly version?: string | undefined } | undefined;
  /**
   * Encodes workflow histories and events, and the payloads in the outbox and in idempotency records, e.g.
   * `aesGcmCodec({ keys, encryptWith })`. Set it on workers, clients, relays and services that reply to remote steps.
   * @default none
   */
  readonly workflowCodec?: WorkflowCodec | undefined;
  /** Milliseconds that `drain()` lets handlers finish; `Infinity` for no limit. @default 30 s */
  readonly drainDeadlineMs?: number | undefined;
  /** Timeout for a transport or store call, in milliseconds. @default 30 s */
  readonly callTimeoutMs?: number | undefined;
  /** How long duplicates of an acknowledged message are detected, in milliseconds. @default 10 s */
  readonly duplicateWindowMs?: number | undefined;
  /** The source of time and timers. @default the transport's clock, or else the system clock */
  readonly clock?: Clock | undefined;
  /** Enables `currentDelivery()` inside handlers, which adds about 0.3 µs to each message. @default false */
  readonly currentDelivery?: boolean | undefined;
  /** Returns a number in [0, 1), used for jitter. @default Math.random */
  readonly random?: (() => number) | undefined;
}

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

export const resolverOptionSpec = option.custom((check, name, value) => {
  if (typeof value !== 'function') check.methods(name, value, ['resolve'], 'or a function');
});

export const RUNTIME_OPTIONS = {
  transport: option.methods(['subscribe', 'publisher', 'close'], 'e.g. embedded()', {
    required: 'a transport such as embedded()',
  }),
  handlers: option.satisfying('an array of handler classes and results of defineHandler()', Array.isArray, {
    required: 'an array of handlers',
  }),
  tables: tablesOption,
  namespace: option.custom(
    (check, _, value) => {
      const problem = namespaceProblem(value);
      if (problem !== undefined) check.problem(problem);
    },
    { default: DEFAULT_NAMESPACE },
  ),
  topics: option.function({ default: (name: string) => name }),
  redelivery: option.custom((check, _, value) => checkRedeliveryPolicy(value, check)),
  onError: HANDLER_OPTIONS.onError,
  replicateSubscriptionState: option.boolean({ default: false }),
  plugins: option.satisfying('an array of plugins', Array.isArray, { default: [] }),
  logger: option.methods(['debug', 'info', 'warn', 'error'], 'e.g. consoleLogger()'),
  maxLogRepeats: option.custom(
    (check, name, value) => {
      if (value !== Infinity) check.positiveInteger(name, value);
    },
    { default: 100 },
  ),
  telemetry: option.custom((check, name, value) =>
    check.anyMethod(name, value, TELEMETRY_METHODS, 'e.g. openTelemetry()'),
  ),
  attemptStore: option.methods(['open', 'find', 'begin', 'end', 'delete', 'close'], 'e.g. fileAttemptStore()'),
  outbox: option.instanceOf('an outbox such as postgresOutbox()', Outbox),
  status: option.custom(
    (check, name, value) => {
      if (typeof value !== 'boolean' && check.object(name, value, "true or { version: '1.4.0' }")) {
        checkOptions({ version: option.nonEmptyString() }, value, check, `${name}.`);
      }
    },
    { default: false },
  ),
  workflowCodec: option.methods(['encode', 'decode'], 'e.g. aesGcmCodec()'),
  resolve: resolverOptionSpec,
  drainDeadlineMs: option.durationMs({ infinite: true, default: seconds(30) }),
  callTimeoutMs: option.durationMs({ minMs: 1, default: seconds(30) }),
  duplicateWindowMs: option.durationMs({ default: seconds(10) }),
  currentDelivery: option.boolean({ default: false }),
  clock: option.methods(CLOCK_METHODS, 'e.g. systemClock'),
  random: option.function(),
} satisfies OptionTable<RuntimeOptions>;

export const RUNTIME_OPTION_NAMES = optionNames(RUNTIME_OPTIONS);

export interface ResolvedRuntimeOptions extends Omit<
  WithDefaults<RuntimeOptions, typeof RUNTIME_OPTIONS>,
  'handlers' | 'resolve' | 'random'
> {
  /** Applies `redactRules` to each line. */
  readonly logger: Logger;
  /** For a handler and for the workflows, which apply their own `redact`. */
  readonly unredactedLogger: Logger;
  readonly redactRules: RedactRules;
  readonly clock: Clock;
  readonly environment: Environment;
}

export function resolveRuntimeOptions(given: RuntimeOptions): ResolvedRuntimeOptions {
  const { handlers, resolve, random, ...options } = withDefaults(RUNTIME_OPTIONS, given);
  const logger = safeLogger(withActiveTrace(options.logger ?? consoleLogger(), options.telemetry));
  const clock = options.clock ?? options.transport.clock ?? systemClock;
  const unredactedLogger = options.maxLogRepeats === Infinity ? logger : new OutageLogger(logger, clock);
  const redactRules = new RedactRules();
  return {
    ...options,
    logger: withSharedRedaction(unredactedLogger, redactRules),
    unredactedLogger,
    redactRules,
    clock,
    environment: random === undefined ? systemEnvironment : environmentWithRandom(random),
  };
}

/** Validates the runtime's options. Handlers are validated separately. */
export function runtimeOptionProblems(options: RuntimeOptions): readonly string[] {
  const check = new OptionChecker('runtime');
  if (!check.object('options', options)) return check.problems;
  checkOptions(RUNTIME_OPTIONS, options, check);
  const { clock, transport, status } = options as Partial<RuntimeOptions>;
  if (status && transport) checkTransportHasReaders('"status"', transport, check);
  if (clock !== undefined && transport?.clock !== undefined && clock !== transport.clock) {
    check.problem('"clock" differs from the transport\'s clock, so delays would never end; remove the option');
  }
  return check.problems;
}
