// A plugin that times every handler call, using only the public Plugin type.
import { performance } from 'node:perf_hooks';
import type { Delivery, Outcome, Plugin } from 'pulsework';

export interface HandlerTimes {
  runs: number;
  totalMs: number;
  slowestMs: number;
}

export class HandlerTiming implements Plugin {
  readonly name = 'handler-timing';
  readonly #times = new Map<string, HandlerTimes>();

  /** By handler name. */
  get times(): ReadonlyMap<string, Readonly<HandlerTimes>> {
    return this.#times;
  }

  /** Also times calls that throw. The error then reaches the handler's `onError` rules. */
  async aroundHandler(delivery: Delivery, next: () => Outcome | Promise<Outcome>): Promise<Outcome> {
    const startedMs = performance.now();
    try {
      return await next();
    } finally {
      this.#add(delivery.handler, performance.now() - startedMs);
    }
  }

  #add(handler: string, elapsedMs: number): void {
    const times = this.#times.get(handler) ?? { runs: 0, totalMs: 0, slowestMs: 0 };
    times.runs += 1;
    times.totalMs += elapsedMs;
    times.slowestMs = Math.max(times.slowestMs, elapsedMs);
    this.#times.set(handler, times);
  }
}
