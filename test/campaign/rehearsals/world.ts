// The systems outside a service: they record what it did to them, and drop a request whose key they have seen.
import { inspect } from 'node:util';
import { memoryIdempotencyStore } from 'pulsework';

export interface Effect {
  readonly text: string;
  readonly atMs: number;
}

export class World {
  readonly effects: Effect[] = [];
  readonly idempotency = memoryIdempotencyStore();
  now: () => number = () => 0;
  readonly #keys = new Set<string>();
  readonly #firstCalls = new Map<string, number>();

  record(kind: string, details: readonly unknown[], key?: string): void {
    if (key !== undefined && this.#keys.has(`${kind} ${key}`)) return;
    if (key !== undefined) this.#keys.add(`${kind} ${key}`);
    const words = details.map((each) => (typeof each === 'string' ? each : inspect(each, { breakLength: Infinity })));
    this.effects.push({ text: [kind, ...words].join(' '), atMs: this.now() });
  }

  /** Whether a slow partner has an answer, which takes `afterMs` from the first request. */
  isReady(request: string, afterMs: number): boolean {
    if (!this.#firstCalls.has(request)) this.#firstCalls.set(request, this.now());
    return this.now() - this.#firstCalls.get(request)! >= afterMs;
  }
}
