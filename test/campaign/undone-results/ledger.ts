// The world outside the product: a provider that deduplicates charges and refunds by their idempotency keys.

export class Ledger {
  /** The effects, the operator's actions and the statuses, in order. */
  readonly events: string[] = [];
  readonly violations: string[] = [];
  /** Code has gone further with a refunded charge than before the refund. That is harmless if its scope then fails. */
  hasGoneOnWithRefund = false;
  readonly #visits = new Set<string>();
  readonly #startedKeys = new Set<string>();
  readonly #resultByKey = new Map<string, string | undefined>();
  readonly #callsByStep = new Map<string, number>();
  readonly #refundKeyByCharge = new Map<string, string>();

  /** @returns the id of the effect, such as `pay1#2`, or undefined if the call is declined */
  call(step: string, key: string, failsOn: readonly number[]): string | undefined {
    if (this.#resultByKey.has(key)) return this.#resultByKey.get(key);
    const count = (this.#callsByStep.get(step) ?? 0) + 1;
    this.#callsByStep.set(step, count);
    const id = failsOn.includes(count) ? undefined : `${step}#${count}`;
    this.#resultByKey.set(key, id);
    this.events.push(id ?? `${step} fails`);
    return id;
  }

  refund(charge: string, key: string): void {
    const earlierKey = this.#refundKeyByCharge.get(charge);
    if (earlierKey === key) return;
    if (earlierKey !== undefined) this.violations.push(`${charge} is compensated twice`);
    this.#refundKeyByCharge.set(charge, key);
    this.events.push(`refund ${charge}`);
  }

  /** Call when a step without a compensation starts. After a crash, a stopped step runs again only to find its result. */
  startWork(step: string, key: string, held: readonly string[]): void {
    if (!this.#startedKeys.has(key)) this.checkUse(`${step} runs`, held);
    this.#startedKeys.add(key);
  }

  /** Call when workflow code reaches a point. A replay or a retry reaches the same points with the same charges. */
  reach(point: string, held: readonly string[]): void {
    const visit = `${point} ${held.join()}`;
    this.hasGoneOnWithRefund ||= !this.#visits.has(visit) && held.some((each) => this.#refundKeyByCharge.has(each));
    this.#visits.add(visit);
  }

  /** @param user such as `work3 runs` */
  checkUse(user: string, charges: readonly string[]): void {
    for (const charge of charges.filter((each) => this.#refundKeyByCharge.has(each))) {
      this.violations.push(`${user} on the compensated ${charge}`);
    }
  }
}
