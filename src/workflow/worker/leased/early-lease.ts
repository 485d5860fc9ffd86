// A lease that a worker asks for together with a start or an event. Its activation exists from the moment of that
// request, so it has a slot, collects wake-ups and delays a shutdown, like an activation whose `acquire` is in flight.
import type { Clock } from '../../../ports/clock.js';
import type { LeaseGrant, LeaseOffer } from '../../../ports/workflow/early-calls.js';
import type { AcquireRequest } from '../../../ports/workflow/workflow-store.js';

type EarlyLeaseState =
  /** The start or event is on its way to the store. */
  | 'requested'
  /** The activation waits for the sender, which reports what it has stored and then wakes the workflow. */
  | 'granted'
  /** The activation has its answer. */
  | 'settled';

export class EarlyLease implements LeaseOffer {
  readonly request: AcquireRequest;
  /** Set if the call has failed. It may still have taken the lease, which expires at `untilMs`. */
  failure: { readonly error: unknown; readonly untilMs: number } | undefined;
  readonly #clock: Clock;
  readonly #answer: PromiseWithResolvers<LeaseGrant | undefined> = Promise.withResolvers();
  #state: EarlyLeaseState = 'requested';
  #grant: LeaseGrant | undefined;

  constructor(request: AcquireRequest, clock: Clock) {
    this.request = request;
    this.#clock = clock;
  }

  /** Resolves when the activation may go on, with undefined if it has no lease. */
  get answer(): Promise<LeaseGrant | undefined> {
    return this.#answer.promise;
  }

  /** Makes the call that stores the start or event. */
  async sendWith<T>(call: (offer: LeaseOffer) => Promise<T>): Promise<T> {
    try {
      return await call(this);
    } catch (error) {
      this.failure = { error, untilMs: this.request.nowMs + this.request.leaseMs };
      throw error;
    } finally {
      this.#onCallEnded();
    }
  }

  onGranted(grant: LeaseGrant): void {
    this.#grant = grant;
  }

  /** @returns whether the wake-up is the sender's. The lease has read that event, so the inbox needs no second read. */
  takeWakeUp(): boolean {
    if (this.#state !== 'granted') return false;
    this.#settle();
    return true;
  }

  #onCallEnded(): void {
    if (this.#grant === undefined) return this.#settle();
    this.#state = 'granted';
    // The sender may fail, or have more to store first.
    this.#clock.nextTurn(() => this.#settle());
  }

  #settle(): void {
    this.#state = 'settled';
    this.#answer.resolve(this.#grant);
  }
}
