// Opens the subscriptions of many handlers in parallel. Each takes several round trips to the broker, and those that are
// open hold messages until the handlers start.
import { toError } from '../../core/base/errors.js';
import { Semaphore } from '../../core/base/async/semaphore.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import { prerequisitesOf } from '../plan/opening-order.js';

/** Bounds the burst of requests that a broker receives from one worker. */
const MAX_OPENING_HANDLERS = 100;

/** @param cancelled rejects when the caller must stop waiting for the broker */
type Open<T> = (plan: HandlerPlan, cancelled: Promise<never>) => Promise<T>;

export interface OpeningResult<T> {
  /** In the order of the plans. After a failure, the caller must close them. */
  readonly opened: readonly T[];
  /** The error of the first plan that failed, as if the plans had opened one by one. */
  readonly failure: Error | undefined;
}

export class ParallelOpening {
  readonly #slots: Semaphore = new Semaphore(MAX_OPENING_HANDLERS);
  readonly #cancellation: PromiseWithResolvers<never> = Promise.withResolvers();
  /** Plans from this index on do not begin to open, because that would create their subscriptions. */
  #endIndex = Infinity;
  #cancelReason: Error | undefined;

  constructor() {
    this.#cancellation.promise.catch(() => undefined);
  }

  /** Call once. Never rejects. @param open may resolve with undefined to leave a plan out */
  async run<T>(plans: readonly HandlerPlan[], open: Open<T | undefined>): Promise<OpeningResult<T>> {
    const results: (T | undefined)[] = plans.map(() => undefined);
    const errorByPlan = new Map<HandlerPlan, Promise<Error | undefined>>();
    const openInTurn = async (plan: HandlerPlan, index: number): Promise<undefined> => {
      for (const earlier of prerequisitesOf(plan, plans.slice(0, index))) await errorByPlan.get(earlier);
      results[index] = await this.#slots.run(() => this.#open(plan, index, open));
    };
    for (const [index, plan] of plans.entries()) errorByPlan.set(plan, openInTurn(plan, index).catch(toError));
    let failure: Error | undefined;
    for (const ended of errorByPlan.values()) {
      const error = await ended;
      if (error !== undefined) this.cancel(error);
      failure ??= error;
    }
    return { opened: results.filter((result) => result !== undefined), failure };
  }

  /** Makes `run` fail without waiting for the broker. */
  cancel(reason: Error): void {
    this.#cancelReason ??= reason;
    this.#cancellation.reject(reason);
  }

  async #open<T>(plan: HandlerPlan, index: number, open: Open<T>): Promise<T | undefined> {
    if (this.#cancelReason !== undefined) throw this.#cancelReason;
    if (index >= this.#endIndex) return undefined;
    try {
      return await open(plan, this.#cancellation.promise);
    } catch (error) {
      this.#endIndex = Math.min(this.#endIndex, index);
      throw error;
    }
  }
}
