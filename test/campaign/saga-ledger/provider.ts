// An unreliable provider outside the product. It deduplicates by key, and writes each effect to its ledger.
import type { Clock } from 'pulsework';
import { sleep } from '../../../src/core/base/async/waits.js';
import { Ledger } from './ledger.js';
import type { Answers, Order, Outage } from './story.js';

export class Declined extends Error {}

export interface Request {
  readonly orderId: string;
  readonly step: string;
  readonly answers: Answers;
}

/** The process that sends a request. */
export interface Caller {
  readonly idempotencyKey: string;
  /** Its timers stop if the process crashes, so the answer never arrives. */
  readonly clock: Clock;
  readonly signal?: AbortSignal | undefined;
}

export class Provider {
  readonly ledger = new Ledger();
  readonly #clock: Clock;
  readonly #startMs: number;
  readonly #outageByOrder: ReadonlyMap<string, Outage | undefined>;
  readonly #requestTimesByKey = new Map<string, number[]>();
  readonly #receivedCountByKey = new Map<string, number>();
  #isRepaired = false;

  constructor(clock: Clock, orders: readonly Order[]) {
    this.#clock = clock;
    this.#startMs = clock.now();
    this.#outageByOrder = new Map(orders.map(({ id, outage }) => [id, outage]));
  }

  /** From now on, each request is answered at once. */
  repair(): void {
    this.#isRepaired = true;
  }

  /** The time between the first and the last attempt with this key, before the repair. */
  triedForMs(key: string): number {
    const times = this.#requestTimesByKey.get(key) ?? [0];
    return times.at(-1)! - times[0]!;
  }

  /** @returns the id of the payment. @throws Declined */
  async charge(request: Request, caller: Caller): Promise<string> {
    const { orderId, step } = request;
    const key = caller.idempotencyKey;
    await this.#serve(request, caller, () => this.ledger.charge({ key, orderId, step }));
    return key;
  }

  async refund(request: Request, effectIds: readonly string[], caller: Caller): Promise<void> {
    await this.#serve(request, caller, () => this.ledger.refund(effectIds, caller.idempotencyKey));
  }

  /** @throws Declined */
  async ship(request: Request, paidBy: readonly string[], caller: Caller): Promise<void> {
    const { orderId, step } = request;
    const key = caller.idempotencyKey;
    await this.#serve(request, caller, () => this.ledger.ship({ key, orderId, step, paidBy }));
    this.ledger.confirmParcel(key);
  }

  async #serve(request: Request, caller: Caller, applyEffect: () => void): Promise<void> {
    const { answers } = request;
    const key = caller.idempotencyKey;
    const earlierTimes = this.#requestTimesByKey.get(key) ?? [];
    if (!this.#isRepaired) this.#requestTimesByKey.set(key, [...earlierTimes, this.#clock.now()]);
    caller.signal?.throwIfAborted();
    if (this.#losesRequest(request)) throw new Error('connection refused');

    const count = (this.#receivedCountByKey.get(key) ?? 0) + 1;
    this.#receivedCountByKey.set(key, count);
    if (!answers.isDeclined) applyEffect();
    if (count === 1 && answers.delayMs && !this.#isRepaired) {
      await sleep(caller.clock, answers.delayMs, caller.signal);
      caller.signal?.throwIfAborted();
    }

    if (this.#losesAnswer(request, count)) throw new Error('socket hang up');
    if (answers.isDeclined) throw new Declined('declined');
  }

  #losesRequest({ orderId, answers }: Request): boolean {
    if (this.#isRepaired) return false;
    return answers.isUnreachable === true || this.#currentOutage(orderId)?.hasEffects === false;
  }

  /** @param count the requests with this key so far */
  #losesAnswer({ orderId, answers: { lost = 0 } }: Request, count: number): boolean {
    if (this.#isRepaired) return false;
    return lost === 'all' || count <= lost || this.#currentOutage(orderId) !== undefined;
  }

  #currentOutage(orderId: string): Outage | undefined {
    const outage = this.#outageByOrder.get(orderId);
    if (outage === undefined || this.#isRepaired) return undefined;
    const sinceMs = this.#clock.now() - this.#startMs - outage.fromMs;
    return sinceMs >= 0 && sinceMs < outage.forMs ? outage : undefined;
  }
}
