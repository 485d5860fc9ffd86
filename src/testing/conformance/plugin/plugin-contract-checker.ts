// Wraps every hook of a plugin and records contract violations.
import type { Delivery } from '../../../core/handler/delivery.js';
import { isOutcome, type Outcome } from '../../../core/outcome/outcome.js';
import type { Plugin, PublishRequest } from '../../../ports/plugin.js';
import { HookCallChecker, describeResult, type CallResult } from './hook-call-checker.js';

export interface PluginCheckerOptions {
  /** Reports a problem. May be called repeatedly with the same message. */
  readonly reportProblem: (sentence: string) => void;
  /** Whether the plugin may replace the results of `next`. */
  readonly mayReplaceResults: boolean;
  /** The error with which the current publish fails instead of reaching the broker. */
  readonly getInjectedPublishError: () => Error | undefined;
}

export class PluginContractChecker {
  readonly #plugin: Plugin;
  readonly #options: PluginCheckerOptions;
  /** Hooks whose calls have not ended. */
  readonly #runningHookNames: string[] = [];

  constructor(plugin: Plugin, options: PluginCheckerOptions) {
    this.#plugin = plugin;
    this.#options = options;
  }

  get runningHookNames(): readonly string[] {
    return [...new Set(this.#runningHookNames)];
  }

  /** The wrapper passed to the runtime. It defines only the plugin's own hooks, because each hook adds work. */
  get wrapperPlugin(): Plugin {
    const plugin = this.#plugin;
    const { name, after } = plugin;
    return {
      name,
      after,
      ...(plugin.aroundHandler && { aroundHandler: (delivery, next) => this.#aroundHandler(delivery, next) }),
      ...(plugin.aroundPublish && { aroundPublish: (request, next) => this.#aroundPublish(request, next) }),
      ...(plugin.onStart && {
        onStart: (runtime) => this.#runLifecycleHook('onStart', () => plugin.onStart?.(runtime)),
      }),
      ...(plugin.onSettled && {
        onSettled: (report) => this.#runObserverHook('onSettled', () => plugin.onSettled?.(report)),
      }),
      ...(plugin.onDeadLettered && {
        onDeadLettered: (report) => this.#runObserverHook('onDeadLettered', () => plugin.onDeadLettered?.(report)),
      }),
      ...(plugin.onDrain && { onDrain: () => this.#runLifecycleHook('onDrain', () => plugin.onDrain?.()) }),
      ...(plugin.onClose && {
        onClose: (signal?: AbortSignal) => this.#runLifecycleHook('onClose', () => plugin.onClose?.(signal)),
      }),
    };
  }

  async #aroundHandler(delivery: Delivery, next: () => Outcome | Promise<Outcome>): Promise<Outcome> {
    const { reportProblem, mayReplaceResults } = this.#options;
    const call = new HookCallChecker('aroundHandler', reportProblem);
    const returned = await this.#captureHookResult('aroundHandler', () =>
      this.#plugin.aroundHandler?.(delivery, () => call.callNext(next)),
    );
    call.checkHookResult(returned, mayReplaceResults || ('error' in returned && delivery.signal.aborted));
    if ('error' in returned) throw returned.error;
    if (!isOutcome(returned.value))
      reportProblem(`aroundHandler must return an outcome, got ${describeResult(returned.value)}`);
    return returned.value as Outcome;
  }

  async #aroundPublish(request: PublishRequest, next: (request: PublishRequest) => Promise<void>): Promise<void> {
    const { reportProblem, mayReplaceResults, getInjectedPublishError } = this.#options;
    const call = new HookCallChecker('aroundPublish', reportProblem);
    const pass = (passed: PublishRequest): Promise<void> => {
      if (!isPublishRequest(passed))
        reportProblem(`aroundPublish must call next() with a topic and a message, got ${describeResult(passed)}`);
      const failure = getInjectedPublishError();
      return failure === undefined ? next(passed) : Promise.reject(failure);
    };
    const returned = await this.#captureHookResult('aroundPublish', () =>
      this.#plugin.aroundPublish?.(request, (passed) => call.callNext(() => pass(passed))),
    );
    call.checkHookResult(returned, mayReplaceResults);
    if ('error' in returned) throw returned.error;
  }

  /** The runtime contains the error, but the plugin's work is lost, so report it. */
  #runObserverHook(hook: string, call: () => unknown): void {
    const failed = (error: unknown): void => this.#options.reportProblem(`${hook} throws ${describeResult(error)}`);
    try {
      const result = call();
      if (result instanceof Promise) result.catch(failed);
    } catch (error) {
      failed(error);
    }
  }

  async #runLifecycleHook(hook: string, call: () => unknown): Promise<void> {
    const ended = await this.#captureHookResult(hook, call);
    if (!('error' in ended)) return;
    this.#options.reportProblem(`${hook} throws ${describeResult(ended.error)}`);
    throw ended.error;
  }

  async #captureHookResult(hook: string, call: () => unknown): Promise<CallResult> {
    this.#runningHookNames.push(hook);
    try {
      return { value: await call() };
    } catch (error) {
      return { error };
    } finally {
      this.#runningHookNames.splice(this.#runningHookNames.indexOf(hook), 1);
    }
  }
}

function isPublishRequest(value: unknown): boolean {
  const { topic, message } = (value ?? {}) as Partial<PublishRequest>;
  if (typeof topic !== 'string' || typeof message !== 'object') return false;
  return message.payload === null || message.payload instanceof Uint8Array;
}
