// The lifetime of the objects that a resolver creates for one handler run.
import { PulseworkError, toError } from '../../core/base/errors.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { warnIfObservable } from '../../core/handler/discarded-observable.js';
import type { Logger } from '../../ports/logger.js';
import type { MessageScope } from '../plan/handler-resolver.js';

export function disposerOf(service: unknown): (() => unknown) | undefined {
  const disposable = service as Partial<AsyncDisposable & Disposable> | undefined;
  return disposable?.[Symbol.asyncDispose] ?? disposable?.[Symbol.dispose];
}

export class RunScope implements MessageScope {
  readonly batch: readonly Delivery[] | undefined;
  readonly #handlerArgument: unknown;
  /** Undefined after the run. A factory that outlives it must not accumulate services here. */
  #servicesToDispose: Set<unknown> | undefined = new Set();

  /** @param input the argument of the handler method. */
  constructor(input: unknown) {
    this.#handlerArgument = input;
    this.batch = Array.isArray(input) ? input : undefined;
  }

  get delivery(): Delivery {
    if (this.batch === undefined) return this.#handlerArgument as Delivery;
    throw new PulseworkError('ILLEGAL_STATE', 'a batch handler has no single delivery; use "batch" of the scope');
  }

  use<T>(service: T): T {
    this.#servicesToDispose?.add(service);
    return service;
  }

  /** Failures are only logged, because a retry would repeat work that is already done. */
  async dispose(logger: Logger): Promise<void> {
    const services = [...(this.#servicesToDispose ?? [])];
    this.#servicesToDispose = undefined;
    for (const service of services.reverse()) {
      try {
        const result: unknown = await disposerOf(service)?.call(service);
        warnIfObservable(result, logger, 'the disposer of a message-scoped service');
      } catch (error) {
        const { handler, originId: messageId } = this.batch?.[0] ?? this.delivery;
        logger.error('disposing a message-scoped service failed', { handler, messageId, error: toError(error) });
      }
    }
  }
}
