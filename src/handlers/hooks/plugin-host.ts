// Runs plugin hooks in order. Observer errors are logged. A hanging shutdown hook is reported and does not block other
// plugins.
import { endsWithin } from '../../core/base/async/waits.js';
import { PulseworkError, catchIfPromise, isPromiseSafely, toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { throwIfObservable, warnIfObservable } from '../../core/handler/discarded-observable.js';
import { formatMessageId } from '../../core/message/message-id.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import type { Clock } from '../../ports/clock.js';
import type { LogFields, Logger } from '../../ports/logger.js';
import type { Plugin, PublishRequest, StepCall, WorkflowStatusReport } from '../../ports/plugin.js';
import type { RuntimeControl } from '../../ports/runtime-view.js';
import type { SettlementReport } from '../../ports/telemetry.js';
import { startFailedError } from '../base/lifecycle.js';
import type { Shutdown } from '../base/shutdown.js';
import { composeReceiveHooks, type RestorePayload } from './receive-hooks.js';
import { carriesWorkflowEvent, guardWorkflowEvent } from './workflow-event-guard.js';

type RunHandler = (delivery: Delivery) => Outcome | Promise<Outcome>;
type RunStep = (step: StepCall, run: () => unknown) => unknown;
type Report = SettlementReport | WorkflowStatusReport;
type PublishMessage = (request: PublishRequest) => Promise<void>;

/**
 * Warn about a slow `onStart` after one default Kubernetes probe period, well before three failed probes restart the
 * process.
 */
const SLOW_START_WARNING_MS = seconds(10);
/** Longer than the default timeouts for opening a producer and publishing, so that an outage does not blame a plugin. */
const SLOW_PUBLISH_WARNING_MS = seconds(90);

export interface PluginHostOptions {
  /** Whether workflow events are encoded without a plugin. @default false */
  readonly hasWorkflowCodec?: boolean | undefined;
  readonly logger: Logger;
  readonly clock: Clock;
  /** Milliseconds that closing waits for all plugins together. */
  readonly closeLimitMs: number;
}

export class PluginHost {
  readonly #plugins: readonly Plugin[];
  readonly #logger: Logger;
  readonly #clock: Clock;
  readonly #closeTimeoutMs: number;
  /** Plugins whose `onStart` succeeded. Only these receive shutdown hooks. */
  readonly #startedPlugins: Plugin[] = [];
  /** Rejects pending `aroundPublish` calls on close, so that a hanging plugin cannot block publishers forever. */
  readonly #pendingPublishRejecters = new Set<(error: Error) => void>();
  /** Plugins whose `onDrain` is still running. */
  readonly #drainingPlugins = new Set<Plugin>();
  /** Plugins that were reported as slow, until one of their `aroundPublish` calls ends. */
  readonly #pluginsWithSlowPublish = new Set<Plugin>();
  readonly #pluginsThatDamagedEvents = new Set<Plugin>();
  readonly #pluginsWithOnSettled: readonly Plugin[];
  readonly #hasWorkflowCodec: boolean;
  readonly #pluginsWithOnDeadLettered: readonly Plugin[];

  /** @param plugins in the order of `orderPlugins`. */
  constructor(
    plugins: readonly Plugin[],
    { logger, clock, closeLimitMs, hasWorkflowCodec = false }: PluginHostOptions,
  ) {
    this.#hasWorkflowCodec = hasWorkflowCodec;
    this.#plugins = plugins;
    this.#logger = logger;
    this.#clock = clock;
    this.#closeTimeoutMs = closeLimitMs;
    this.#pluginsWithOnSettled = plugins.filter((plugin) => plugin.onSettled !== undefined);
    this.#pluginsWithOnDeadLettered = plugins.filter((plugin) => plugin.onDeadLettered !== undefined);
  }

  get wrapsPublish(): boolean {
    return this.#plugins.some((plugin) => plugin.aroundPublish !== undefined);
  }

  /** Whether a plugin changes payloads and restores them, so that their size is not known before the publish. */
  get changesPayloads(): boolean {
    return this.#plugins.some((plugin) => plugin.aroundPublish !== undefined && plugin.onReceive !== undefined);
  }

  /** False if a plugin's `onClose` may release something that its publish hooks need, such as a key. */
  get canPublishAfterClose(): boolean {
    return this.#plugins.every(
      (plugin) => plugin.onClose === undefined || (plugin.aroundPublish === undefined && plugin.onCreate === undefined),
    );
  }

  get observesSettlements(): boolean {
    return this.#pluginsWithOnSettled.length + this.#pluginsWithOnDeadLettered.length > 0;
  }

  /** Undefined without `onReceive` hooks. */
  payloadRestorerFor(handler: string, attached: readonly Plugin[] = []): RestorePayload | undefined {
    return composeReceiveHooks(handler, this.#plugins, attached);
  }

  /** Returns a function that calls every `onWorkflowStatus`, or undefined without such plugins. */
  workflowStatusObserver(): ((report: WorkflowStatusReport) => void) | undefined {
    const observers = this.#plugins.filter((plugin) => plugin.onWorkflowStatus !== undefined);
    if (observers.length === 0) return undefined;
    return (report) => {
      for (const plugin of observers) {
        this.#callHookSafely(plugin, 'onWorkflowStatus', () => plugin.onWorkflowStatus?.(report), report);
      }
    };
  }

  /** `run` inside every `hook`, the first plugin outermost. Without such plugins it is `run` itself. */
  wrapHandler(
    run: RunHandler,
    attached: readonly Plugin[] = [],
    hook: 'aroundHandler' | 'aroundEffects' = 'aroundHandler',
  ): RunHandler {
    return [...this.#plugins, ...attached].reduceRight<RunHandler>((inner, plugin) => {
      const around = plugin[hook]?.bind(plugin);
      if (around === undefined) return inner;
      return async (delivery) => {
        const next = new SingleUseNextCallback(plugin, hook, () => inner(delivery));
        try {
          return await around(delivery, () => next.run());
        } finally {
          next.end();
        }
      };
    }, run);
  }

  /** Returns a function that runs a step inside every `aroundStep`, or undefined without such plugins. */
  wrapSteps(): RunStep | undefined {
    return this.#plugins.reduceRight<RunStep | undefined>((inner, plugin) => {
      const around = plugin.aroundStep?.bind(plugin);
      if (around === undefined) return inner;
      return async (step, run) => {
        const next = new SingleUseNextCallback(plugin, 'aroundStep', async () =>
          inner === undefined ? run() : inner(step, run),
        );
        try {
          return await around(step, () => next.run());
        } finally {
          next.end();
        }
      };
    }, undefined);
  }

  /** @param pass decides when the message leaves the plugin with that index. By default it does so at once. */
  wrapPublish(
    publish: PublishMessage,
    pass: (plugin: number, proceed: () => Promise<void>) => Promise<void> = (_, proceed) => proceed(),
  ): PublishMessage {
    return this.#plugins.reduceRight<PublishMessage>((inner, plugin, index) => {
      const around = plugin.aroundPublish?.bind(plugin);
      if (around === undefined) return inner;
      return async (given) => {
        const repair = carriesWorkflowEvent(given)
          ? guardWorkflowEvent(given, () => this.#onDamagedEvent(plugin, given.topic))
          : undefined;
        const request = repair === undefined ? given : { ...given, isWorkflowEvent: true };
        const next = new SingleUseNextCallback(plugin, 'aroundPublish', (passed: PublishRequest) =>
          pass(index, () => inner(repair?.(passed) ?? passed)),
        );
        const closed = Promise.withResolvers<never>();
        this.#pendingPublishRejecters.add(closed.reject);
        const warning = this.#clock.setTimer(SLOW_PUBLISH_WARNING_MS, () => this.#warnOfSlowPublish(plugin));
        try {
          const publishing: unknown = around(request, (passed) => next.run(passed));
          this.#discardResult(plugin, 'aroundPublish', await Promise.race([publishing, closed.promise]));
        } finally {
          warning.cancel();
          this.#pluginsWithSlowPublish.delete(plugin);
          this.#pendingPublishRejecters.delete(closed.reject);
          next.end();
        }
      };
    }, publish);
  }

  /** @throws PulseworkError START_FAILED at the first failing `onStart`: a runtime must not run without a plugin it was given. */
  async start(runtime: RuntimeControl): Promise<void> {
    for (const plugin of this.#plugins) {
      try {
        await this.#warnIfSlow(plugin, plugin.onStart?.(runtime));
      } catch (error) {
        throw startFailedError(`plugin ${JSON.stringify(plugin.name)}`, error);
      }
      this.#startedPlugins.push(plugin);
    }
  }

  settled(report: SettlementReport): void {
    for (const plugin of this.#pluginsWithOnSettled) {
      this.#callHookSafely(plugin, 'onSettled', () => plugin.onSettled?.(report), report);
    }
    if (report.settlement !== 'dead-letter') return;
    for (const plugin of this.#pluginsWithOnDeadLettered) {
      this.#callHookSafely(plugin, 'onDeadLettered', () => plugin.onDeadLettered?.(report), report);
    }
  }

  /** Calls every `onDrain` in order before awaiting any, so that a slow plugin does not delay the others. */
  async drain(): Promise<void> {
    await Promise.all(
      this.#startedPlugins.map(async (plugin) => {
        this.#drainingPlugins.add(plugin);
        await this.#awaitHookSafely(plugin, 'onDrain', () => plugin.onDrain?.());
        this.#drainingPlugins.delete(plugin);
      }),
    );
  }

  /** Logs the plugins whose `onDrain` is still running. */
  warnOfDraining(): void {
    for (const plugin of this.#drainingPlugins) this.#warnStillRunning(plugin, 'onDrain');
  }

  rejectPendingPublishes(): void {
    const message =
      'the runtime closed while an aroundPublish hook was running; the message may or may not have been sent';
    for (const reject of this.#pendingPublishRejecters) reject(new PulseworkError('ALREADY_CLOSED', message));
  }

  /**
   * Closes plugins in reverse order. Each gets a share of the remaining time before the next starts. Then waits for all
   * of them until the timeout.
   */
  async close({ forced, abandoned }: Shutdown): Promise<void> {
    const startMs = this.#clock.elapsedMs();
    const endMs = startMs + this.#closeTimeoutMs;
    const timeout = new AbortController();
    const open = new Map<Plugin, Promise<void>>();
    for (const [i, plugin] of this.#startedPlugins.toReversed().entries()) {
      const closing = this.#awaitHookSafely(plugin, 'onClose', () => plugin.onClose?.(timeout.signal));
      open.set(plugin, closing);
      void closing.then(() => open.delete(plugin));
      await endsWithin(
        this.#clock,
        closing,
        (endMs - this.#clock.elapsedMs()) / (this.#startedPlugins.length - i),
        forced,
      );
    }
    if (await endsWithin(this.#clock, Promise.all(open.values()), endMs - this.#clock.elapsedMs(), abandoned)) return;
    for (const plugin of open.keys()) this.#warnStillRunning(plugin, 'onClose');
    timeout.abort(
      new PulseworkError(
        'CALL_TIMED_OUT',
        `closing the plugins timed out after ${Math.round(this.#clock.elapsedMs() - startMs)} ms`,
      ),
    );
  }

  /** Startup has no timeout, because a plugin may need a long time to load. */
  async #warnIfSlow(plugin: Plugin, starting: void | Promise<unknown>): Promise<void> {
    if (starting === undefined) return;
    const timer = this.#clock.setTimer(SLOW_START_WARNING_MS, () => this.#warnStillRunning(plugin, 'onStart'));
    try {
      throwIfObservable(await starting);
    } finally {
      timer.cancel();
    }
  }

  /** The hook has no timeout, because it may throttle publishes on purpose. */
  #warnOfSlowPublish(plugin: Plugin): void {
    if (!this.#pluginsWithSlowPublish.has(plugin)) this.#warnStillRunning(plugin, 'aroundPublish');
    this.#pluginsWithSlowPublish.add(plugin);
  }

  /** @throws PulseworkError PUBLISH_REFUSED if the event would go out in clear text, which the plugin may have hidden */
  #onDamagedEvent(plugin: Plugin, topic: string): void {
    if (!this.#hasWorkflowCodec) {
      throw new PulseworkError(
        'PUBLISH_REFUSED',
        `plugin ${JSON.stringify(plugin.name)} made a workflow event for ${topic} unreadable; set "workflowCodec" to encrypt events, or let the plugin skip requests with "isWorkflowEvent"`,
      );
    }
    if (this.#pluginsThatDamagedEvents.has(plugin)) return;
    this.#pluginsThatDamagedEvents.add(plugin);
    this.#logger.warn(
      'a plugin made a workflow event unreadable, so its change is ignored; skip requests with "isWorkflowEvent", because "workflowCodec" encodes them',
      { plugin: plugin.name, topic },
    );
  }

  #warnStillRunning(plugin: Plugin, hook: string): void {
    this.#logger.warn('plugin hook is still running', { plugin: plugin.name, hook });
  }

  /** Observers are not awaited. Errors and rejections are logged. */
  #callHookSafely(plugin: Plugin, hook: string, call: () => unknown, report: Report): void {
    try {
      const result = call();
      if (!isPromiseSafely(result)) return this.#discardResult(plugin, hook, result);
      result.then(
        (value) => this.#discardResult(plugin, hook, value),
        (error: unknown) => this.#logHookError(plugin, hook, error, report),
      );
    } catch (error) {
      this.#logHookError(plugin, hook, error, report);
    }
  }

  async #awaitHookSafely(plugin: Plugin, hook: string, call: () => unknown): Promise<void> {
    try {
      this.#discardResult(plugin, hook, await call());
    } catch (error) {
      this.#logHookError(plugin, hook, error);
    }
  }

  #discardResult(plugin: Plugin, hook: string, result: unknown): void {
    if (result !== undefined) warnIfObservable(result, this.#logger, `${hook} of plugin "${plugin.name}"`);
  }

  #logHookError(plugin: Plugin, hook: string, error: unknown, report?: Report): void {
    const subject = report && subjectFieldsOf(report);
    this.#logger.error('plugin hook failed', { plugin: plugin.name, hook, ...subject, error: toError(error) });
  }
}

function subjectFieldsOf(report: Report): LogFields {
  if ('workflow' in report) return { workflow: report.workflow.name, id: report.workflow.id };
  return { handler: report.handler, messageId: report.originId ?? formatMessageId(report.id) };
}

/** Allows a plugin to call `next` once, during its hook. Other calls would repeat a handler run or publish. */
class SingleUseNextCallback<A extends unknown[], T> {
  readonly #plugin: Plugin;
  readonly #hook: string;
  readonly #next: (...args: A) => T;
  #misuseReason: 'called twice' | 'called after its hook had ended' | undefined;

  constructor(plugin: Plugin, hook: string, next: (...args: A) => T) {
    this.#plugin = plugin;
    this.#hook = hook;
    this.#next = next;
  }

  run(...args: A): T {
    if (this.#misuseReason !== undefined) {
      throw new Error(`plugin "${this.#plugin.name}": next() of ${this.#hook} was ${this.#misuseReason}`);
    }
    this.#misuseReason = 'called twice';
    const result = this.#next(...args);
    // Prevents an unhandled rejection if the plugin does not await `next`.
    catchIfPromise(result);
    return result;
  }

  end(): void {
    this.#misuseReason = 'called after its hook had ended';
  }
}
