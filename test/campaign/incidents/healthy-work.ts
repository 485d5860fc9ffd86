// Steady work that has nothing to do with a drill's incident, and that the repair must leave unharmed.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../drills/until.js';
import type { Ledger } from './ledger.js';

export interface HealthyPlan {
  /** Begins each id. @default 'healthy' */
  readonly name?: string;
  /** Starts the work of one id. A failure fails the drill. */
  readonly send: (id: string) => Promise<unknown>;
  /** What the ledger must have for each id in the end. */
  readonly effects: readonly string[];
  /** @default 1000 */
  readonly everyMs?: number;
}

export class HealthyWork {
  readonly ids: string[] = [];
  readonly #plan: HealthyPlan;
  readonly #ledger: Ledger;
  readonly #stopped = new AbortController();
  readonly #sending: Promise<void>;

  constructor(plan: HealthyPlan, ledger: Ledger) {
    this.#plan = plan;
    this.#ledger = ledger;
    this.#sending = this.#keepSending();
    // `stop` reports the failure.
    this.#sending.catch(() => undefined);
  }

  stop(): Promise<void> {
    this.#stopped.abort();
    return this.#sending;
  }

  /** Stops sending, and waits for the work. @throws unless each id has had exactly its effects */
  async audit(): Promise<void> {
    await this.stop();
    const { effects } = this.#plan;
    const hasEnough = (id: string) => this.#ledger.effectsOf(id).length >= effects.length;
    // After a timeout, the assertion names the unfinished work.
    await until('the end of the healthy work', () => this.ids.every(hasEnough), 90_000).catch(() => undefined);
    for (const id of this.ids) {
      const found = this.#ledger.effectsOf(id);
      assert.deepEqual(found, effects, `${id} had the effects [${found.join()}] instead of [${effects.join()}]`);
    }
  }

  async #keepSending(): Promise<void> {
    const { name = 'healthy', send, everyMs = 1_000 } = this.#plan;
    const { signal } = this.#stopped;
    while (!signal.aborted) {
      const id = `${name}-${this.ids.length + 1}`;
      this.ids.push(id);
      await send(id);
      await sleep(everyMs, undefined, { signal }).catch(() => undefined);
    }
  }
}
