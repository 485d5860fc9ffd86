// Reports a broker that has stopped answering. The client needs up to a minute to notice that and offers no
// ping, so a partition lookup serves as one.
import { TransportError } from '../../core/base/errors.js';
import type { SubscriptionSpec } from '../../core/message/subscription-spec.js';
import { StallSlot } from '../../ports/stall-slot.js';
import type { OfficialConnection } from './official-connection.js';

/** Two checks detect silence. Together with the runtime's grace period, that must stay below 10 seconds. */
export const STALL_CHECK_INTERVAL_MS = 1_500;

export class SilenceWatch {
  readonly #addonConnection: OfficialConnection;
  readonly #spec: SubscriptionSpec;
  readonly #stall: StallSlot;
  #isProbing = false;
  #wasProbeAnswered = true;
  #arrivalsSinceCheck = 0;

  constructor(addonConnection: OfficialConnection, spec: SubscriptionSpec) {
    this.#addonConnection = addonConnection;
    this.#spec = spec;
    this.#stall = new StallSlot(addonConnection.reports, { kind: 'connection', subscription: spec.subscription });
  }

  recordArrival(): void {
    this.#arrivalsSinceCheck += 1;
  }

  /** @param isDisconnected whether a consumer has lost its connection, which it reports itself. */
  check(isDisconnected: boolean): void {
    // Fewer messages could all have come from the client's queue.
    const isFlowing = this.#arrivalsSinceCheck > this.#spec.prefetch;
    this.#arrivalsSinceCheck = 0;
    if (this.#wasProbeAnswered || isFlowing) this.#stall.clear();
    else if (!isDisconnected) {
      const { serviceUrl = 'the service URL' } = this.#addonConnection.options;
      const text = `a broker at ${serviceUrl} does not answer; check the broker and the network`;
      this.#stall.set(new TransportError('CONNECTION_LOST', text, { retriable: true }));
    }
    if (!this.#isProbing && !isDisconnected) void this.#probe();
  }

  close(): void {
    this.#stall.clear();
  }

  async #probe(): Promise<void> {
    this.#isProbing = true;
    this.#wasProbeAnswered = false;
    this.#wasProbeAnswered = await this.#addonConnection.partitionsOf(this.#spec.topics[0] ?? '').then(
      () => true,
      (error: unknown) => error instanceof TransportError && error.code !== 'CONNECTION_LOST',
    );
    this.#isProbing = false;
  }
}
