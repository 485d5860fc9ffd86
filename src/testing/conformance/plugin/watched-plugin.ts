// Wraps every hook of a plugin and records contract violations.
import type { Delivery } from '../../../core/handler/delivery.js';
import { isOutcome, type Outcome } from '../../../core/outcome/outcome.js';
import type { Plugin, PublishRequest } from '../../../ports/plugin.js';
import { WatchedCall, describeResult, type CallResult } from './watched-call.js';

export interface WatchOptions {
  /** Reports a problem. May be called repeatedly with the same message. */
  readonly problem: (sentence: string) => void;
  /** Whether the plugin may replace the results of `next`. */
  readonly mayReplaceResults: boolean;
  /** The error with which the current publish fails instead of reaching the broker. */
  readonly publishFailure: () => Error | undefined;
}

export class WatchedPlugin {
  readonly #plugin: Plugin;
  readonly #watch: WatchOptions;
  /** Hooks whose calls have not ended. */
  readonly #pendingHooks: string[] = [];

  constructor(plugin: Plugin, watch: WatchOptions) {
    this.#plugin = plugin;
    this.#watch = watch;
  }

  get pendingHooks(): readonly string[] {
    return [...new Set(this.#pendingHooks)];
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
      ...(plugin.onStart && { onStart: (runtime) => this.#awaitHook('onStart', () => plugin.onStart?.(runtime)) }),
      ...(plugin.onSettled && {
        onSettled: (report) => this.#runObserver('onSettled', () => plugin.onSettled?.(report)),
      }),
      ...(plugin.onDeadLettered && {
        onDeadLettered: (report) => this.#runObserver('onDeadLettered', () => plugin.onDeadLettered?.(report)),
      }),
      ...(plugin.onDrain && { onDrain: () => this.#awaitHook('onDrain', () => plugin.onDrain?.()) }),
      ...(plugin.onClose && {
        onClose: (signal?: AbortSignal) => this.#awaitHook('onClose', () => plugin.onClose?.(signal)),
      }),
    };
  }

  async #aroundHandler(delivery: Delivery, next: () => Outcome | Promise<Outcome>): Promise<Outcome> {
    const { problem, mayReplaceResults } = this.#watch;
    const call = new WatchedCall('aroundHandler', problem);
    const returned = await this.#runHook('aroundHandler', () =>
      this.#plugin.aroundHandler?.(delivery, () => call.next(next)),
    );
    call.checkHookResult(returned, mayReplaceResults || ('error' in returned && delivery.signal.aborted));
    if ('error' in returned) throw returned.error;
    if (!isOutcome(returned.value))
      problem(`aroundHandler must return an outcome, got ${describeResult(returned.value)}`);
    return returned.value as Outcome;
  }

  async #aroundPublish(request: PublishRequest, next: (request: PublishRequest) => Promise<void>): Promise<void> {
    const { problem, mayReplaceResults, publishFailure } = this.#watch;
    const call = new WatchedCall('aroundPublish', problem);
    const pass = (passed: PublishRequest): Promise<void> => {
      if (!isPublishRequest(passed))
        problem(`aroundPublish must call next() with a topic and a message, got ${describeResult(passed)}`);
      const failure = publishFailure();
      return failure === undefined ? next(passed) : Promise.reject(failure);
    };
    const returned = await this.#runHook('aroundPublish', () =>
      this.#plugin.aroundPublish?.(request, (passed) => call.next(() => pass(passed))),
    );
    call.checkHookResult(returned, mayReplaceResults);
    if ('error' in returned) throw returned.error;
  }

  /** The runtime contains the error, but the plugin's work is lost, so report it. */
  #runObserver(hook: string, call: () => unknown): void {
    const failed = (error: unknown): void => this.#watch.problem(`${hook} throws ${describeResult(error)}`);
    try {
      const result = call();
      if (result instanceof Promise) result.catch(failed);
    } catch (error) {
      failed(error);
    }
  }

  async #awaitHook(hook: string, call: () => unknown): Promise<void> {
    const ended = await this.#runHook(hook, call);
    if (!('error' in ended)) return;
    this.#watch.problem(`${hook} throws ${describeResult(ended.error)}`);
    throw ended.error;
  }

  async #runHook(hook: string, call: () => unknown): Promise<CallResult> {
    this.#pendingHooks.push(hook);
    try {
      return { value: await call() };
    } catch (error) {
      return { error };
    } finally {
      this.#pendingHooks.splice(this.#pendingHooks.indexOf(hook), 1);
    }
  }
}

function isPublishRequest(value: unknown): boolean {
  const { topic, message } = (value ?? {}) as Partial<PublishRequest>;
  if (typeof topic !== 'string' || typeof message !== 'object') return false;
  return message.payload === null || message.payload instanceof Uint8Array;
}
