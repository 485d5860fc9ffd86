// Reports a broker that has stopped answering. The client needs up to a minute to notice that and offers no
// ping, so a partition lookup serves as one. An idle subscription relies on its periodic check for new partitions.
import { TransportError } from '../../core/base/errors.js';
import type { SubscriptionSpec } from '../../core/message/subscription-spec.js';
import { OperationStallTracker } from '../../ports/operation-stall-tracker.js';
import type { OfficialConnection } from './official-connection.js';

/** Two checks detect silence. Together with the runtime's grace period, that must stay below 10 seconds. */
export const STALL_CHECK_INTERVAL_MS = 1_500;
/** How many checks after the last activity still send a lookup of their own. */
const CHECKS_UNTIL_IDLE = 10;

export class BrokerLivenessCheck {
  readonly #addonConnection: OfficialConnection;
  readonly #spec: SubscriptionSpec;
  readonly #connectionStall: OperationStallTracker;
  #isProbing = false;
  #wasProbeAnswered = true;
  #messageCountSinceLastCheck = 0;
  #inactiveCheckCount = 0;
  #wasProbeSentBetweenChecks = false;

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
  check(isDisconnected: boolean, holdsMessages: boolean): void {
    const hadTimeToAnswer = !this.#wasProbeSentBetweenChecks;
    this.#wasProbeSentBetweenChecks = false;
    const isActive = holdsMessages || isDisconnected || this.#messageCountSinceLastCheck > 0;
    this.#inactiveCheckCount = isActive ? 0 : this.#inactiveCheckCount + 1;
    // Fewer messages could all have come from the client's queue.
    const isFlowing = this.#messageCountSinceLastCheck > this.#spec.prefetch;
    this.#messageCountSinceLastCheck = 0;
    if (this.#wasProbeAnswered || isFlowing) this.#connectionStall.clear();
    else if (!isDisconnected && hadTimeToAnswer) {
      const { serviceUrl = 'the service URL' } = this.#addonConnection.options;
      const text = `a broker at ${serviceUrl} does not answer; check the broker and the network`;
      this.#connectionStall.set(new TransportError('CONNECTION_LOST', text, { retriable: true }));
    }
    const isProbeDue = this.#inactiveCheckCount <= CHECKS_UNTIL_IDLE || !this.#wasProbeAnswered;
    if (isProbeDue && !this.#isProbing && !isDisconnected) void this.#probeBroker();
  }

  /** Call with the check for new partitions. The probe shares its lookup of the first topic. */
  probeIfIdle(): void {
    if (this.#isProbing || this.#inactiveCheckCount <= CHECKS_UNTIL_IDLE) return;
    this.#wasProbeSentBetweenChecks = true;
    void this.#probeBroker();
  }

  close(): void {
    this.#connectionStall.clear();
  }

  async #probeBroker(): Promise<void> {
    this.#isProbing = true;
    this.#wasProbeAnswered = false;
    this.#wasProbeAnswered = await this.#addonConnection.checkPartitionsOf(this.#spec.topics[0] ?? '').then(
      () => true,
      (error: unknown) => error instanceof TransportError && error.code !== 'CONNECTION_LOST',
    );
    this.#isProbing = false;
  }
}
