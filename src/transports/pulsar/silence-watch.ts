// Reports a broker that has stopped answering. The client needs up to a minute to notice that and offers no
// ping, so a partition lookup serves as one.
import { TransportError } from '../../core/base/errors.js';
import type { SubscriptionSpec } from '../../core/message/subscription-spec.js';
import { StallSlot } from '../../ports/stall-slot.js';
import type { OfficialConnection } from './official-connection.js';

/** Two checks detect silence. Together with the runtime's grace period, that must stay below 10 seconds. */
export const STALL_CHECK_INTERVAL_MS = 1_500;

export class SilenceWatch {
  readonly #official: OfficialConnection;
  readonly #spec: SubscriptionSpec;
  readonly #stall: StallSlot;
  #probing = false;
  #answered = true;
  #arrivalsSinceCheck = 0;

  constructor(official: OfficialConnection, spec: SubscriptionSpec) {
    this.#official = official;
    this.#spec = spec;
    this.#stall = new StallSlot(official.reports, { kind: 'connection', subscription: spec.subscription });
  }

  arrived(): void {
    this.#arrivalsSinceCheck += 1;
  }

  /** @param isDisconnected whether a consumer has lost its connection, which it reports itself. */
  check(isDisconnected: boolean): void {
    // Fewer messages could all have come from the client's queue.
    const isFlowing = this.#arrivalsSinceCheck > this.#spec.prefetch;
    this.#arrivalsSinceCheck = 0;
    if (this.#answered || isFlowing) this.#stall.clear();
    else if (!isDisconnected) {
      const { serviceUrl = 'the service URL' } = this.#official.options;
      const text = `a broker at ${serviceUrl} does not answer; check the broker and the network`;
      this.#stall.set(new TransportError('CONNECTION_LOST', text, { retriable: true }));
    }
    if (!this.#probing && !isDisconnected) void this.#probe();
  }

  close(): void {
    this.#stall.clear();
  }

  async #probe(): Promise<void> {
    this.#probing = true;
    this.#answered = false;
    this.#answered = await this.#official.partitionsOf(this.#spec.topics[0] ?? '').then(
      () => true,
      (error: unknown) => error instanceof TransportError && error.code !== 'CONNECTION_LOST',
    );
    this.#probing = false;
  }
}
