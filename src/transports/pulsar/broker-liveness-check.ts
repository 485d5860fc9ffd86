// Reports a broker that has stopped answering. The client needs up to a minute to notice that and offers no
// ping, so a partition lookup serves as one.
import { TransportError } from '../../core/base/errors.js';
import type { SubscriptionSpec } from '../../core/message/subscription-spec.js';
import { OperationStallTracker } from '../../ports/operation-stall-tracker.js';
import type { OfficialConnection } from './official-connection.js';

/** Two checks detect silence. Together with the runtime's grace period, that must stay below 10 seconds. */
export const STALL_CHECK_INTERVAL_MS = 1_500;

export class BrokerLivenessCheck {
  readonly #addonConnection: OfficialConnection;
  readonly #spec: SubscriptionSpec;
  readonly #connectionStall: OperationStallTracker;
  #isProbing = false;
  #wasProbeAnswered = true;
  #messageCountSinceLastCheck = 0;

  constructor(addonConnection: OfficialConnection, spec: SubscriptionSpec) {
    this.#addonConnection = addonConnection;
    this.#spec = spec;
    this.#connectionStall = new OperationStallTracker(addonConnection.reporter, {
      kind: 'connection',
      subscription: spec.subscription,
    });
  }

  recordMessageReceived(): void {
    this.#messageCountSinceLastCheck += 1;
  }

  /** @param isDisconnected whether a consumer has lost its connection, which it reports itself. */
  check(isDisconnected: boolean): void {
    // Fewer messages could all have come from the client's queue.
    const isFlowing = this.#messageCountSinceLastCheck > this.#spec.prefetch;
    this.#messageCountSinceLastCheck = 0;
    if (this.#wasProbeAnswered || isFlowing) this.#connectionStall.clear();
    else if (!isDisconnected) {
      const { serviceUrl = 'the service URL' } = this.#addonConnection.options;
      const text = `a broker at ${serviceUrl} does not answer; check the broker and the network`;
      this.#connectionStall.set(new TransportError('CONNECTION_LOST', text, { retriable: true }));
    }
    if (!this.#isProbing && !isDisconnected) void this.#probeBroker();
  }

  close(): void {
    this.#connectionStall.clear();
  }

  async #probeBroker(): Promise<void> {
    this.#isProbing = true;
    this.#wasProbeAnswered = false;
    this.#wasProbeAnswered = await this.#addonConnection.partitionsOf(this.#spec.topics[0] ?? '').then(
      () => true,
      (error: unknown) => error instanceof TransportError && error.code !== 'CONNECTION_LOST',
    );
    this.#isProbing = false;
  }
}
