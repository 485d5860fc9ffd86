// Wraps every hook of a plugin and records contract violations.
import { isPromise } from '../../../core/base/async/is-promise.js';
import type { MessageProperties } from '../../../core/message/properties.js';
import type { Delivery } from '../../../core/handler/delivery.js';
import { isOutcome, type Outcome } from '../../../core/outcome/outcome.js';
import type { Creation, Plugin, PublishRequest, ReceiveCall, StepCall } from '../../../ports/plugin.js';
import { toAddedProperties } from '../../../handlers/base/creation-hooks.js';
import { toRestoredPayload } from '../../../handlers/hooks/receive-hooks.js';
import { isDamagedWorkflowEvent } from '../../../handlers/hooks/workflow-event-guard.js';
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
      ...(plugin.onReceive && { onReceive: (received) => this.#onReceive(received) }),
      ...(plugin.onCreate && { onCreate: (creation) => this.#onCreate(creation) }),
      ...(plugin.aroundStep && { aroundStep: (step, next) => this.#aroundStep(step, next) }),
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
      ...(plugin.onWorkflowStatus && {
        onWorkflowStatus: (report) =>
          this.#runObserverHook('onWorkflowStatus', () => plugin.onWorkflowStatus?.(report)),
      }),
      ...(plugin.onDrain && { onDrain: () => this.#runLifecycleHook('onDrain', () => plugin.onDrain?.()) }),
      ...(plugin.onClose && {
        onClose: (signal?: AbortSignal) => this.#runLifecycleHook('onClose', () => plugin.onClose?.(signal)),
      }),
    };
  }

  async #onReceive(received: ReceiveCall): Promise<Uint8Array | null | undefined> {
    const returned = await this.#captureHookResult('onReceive', async () => {
      const payload = await this.#plugin.onReceive?.(received);
      return payload === undefined ? undefined : toRestoredPayload(this.#plugin, payload);
    });
    if (!('error' in returned)) return returned.value as Uint8Array | null | undefined;
    if (!this.#options.mayReplaceResults && !received.signal.aborted) {
      this.#options.reportProblem(`onReceive throws ${describeResult(returned.error)}`);
    }
    throw returned.error;
  }

  #onCreate(creation: Creation): MessageProperties | undefined {
    try {
      return toAddedProperties(this.#plugin, this.#plugin.onCreate?.(creation));
    } catch (error) {
      if (!this.#options.mayReplaceResults) this.#options.reportProblem(`onCreate throws ${describeResult(error)}`);
      throw error;
    }
  }

  async #aroundStep(step: StepCall, next: () => Promise<unknown>): Promise<unknown> {
    const { reportProblem, mayReplaceResults } = this.#options;
    const call = new HookCallChecker('aroundStep', reportProblem);
    const returned = await this.#captureHookResult('aroundStep', () =>
      this.#plugin.aroundStep?.(step, () => call.callNext(next)),
    );
    call.checkHookResult(returned, mayReplaceResults || ('error' in returned && step.signal.aborted));
    if ('error' in returned) throw returned.error;
    return returned.value;
  }

  async #aroundHandler(delivery: Delivery, next: () => Outcome | Promise<Outcome>): Promise<Outcome> {
    const { reportProblem, mayReplaceResults } = this.#options;
    const call = new HookCallChecker('aroundHandler', reportProblem);
    const returned = await this.#captureHookResult('aroundHandler', () =>
      this.#plugin.aroundHandler?.(delivery, () => call.callNext(next)),
    );
    call.checkHookResult(returned, mayReplaceResults || ('error' in returned && delivery.signal.aborted));
    if ('error' in returned) throw returned.error;
    if (!isOutcome(returned.value)) {
      reportProblem(`aroundHandler must return an outcome, got ${describeResult(returned.value)}`);
    }
    return returned.value as Outcome;
  }

  async #aroundPublish(request: PublishRequest, next: (request: PublishRequest) => Promise<void>): Promise<void> {
    const { reportProblem, mayReplaceResults, getInjectedPublishError } = this.#options;
    const call = new HookCallChecker('aroundPublish', reportProblem);
    const pass = (passed: PublishRequest): Promise<void> => {
      if (!isPublishRequest(passed)) {
        reportProblem(`aroundPublish must call next() with a topic and a message, got ${describeResult(passed)}`);
      } else if (request.isWorkflowEvent === true && isDamagedWorkflowEvent(passed)) {
        reportProblem('aroundPublish makes a workflow event unreadable; skip requests with "isWorkflowEvent"');
      }
      const failure = getInjectedPublishError();
      return failure === undefined ? next(passed) : Promise.reject(failure);
    };
    const returned = await this.#captureHookResult('aroundPublish', () =>
      this.#plugin.aroundPublish?.(request, (passed) => call.callNext(() => pass(passed))),
    );
    // The oversized start may be rejected. The workflow case itself reports the rejection of any other start.
    call.checkHookResult(returned, mayReplaceResults || ('error' in returned && request.isWorkflowEvent === true));
    if ('error' in returned) throw returned.error;
  }

  /** The runtime contains the error, but the plugin's work is lost, so report it. */
  #runObserverHook(hook: string, call: () => unknown): void {
    const failed = (error: unknown): void => this.#options.reportProblem(`${hook} throws ${describeResult(error)}`);
    try {
      const result = call();
      if (isPromise(result)) result.catch(failed);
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
  const payload = message?.payload;
  return typeof topic === 'string' && (payload === null || payload instanceof Uint8Array);
}
