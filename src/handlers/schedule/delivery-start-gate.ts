// Decides whether deliveries may start. A delivery asks again after it has waited for its batch or for the attempt store.
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { TopicConnections } from '../state/topic-connections.js';
import type { FreezeGuard } from './freeze-guard.js';
import type { OutageController } from './outage-controller.js';
import type { SubscriptionPauses } from './subscription-pauses.js';

/**
 * - `quiescing`: no run starts until the current ones have ended, so that prefetched messages can go back to the broker.
 * - `running-leftovers`: a shutdown runs the prefetched messages that cannot go back.
 */
type GateMode = 'open' | 'quiescing' | 'draining' | 'running-leftovers';

export class DeliveryStartGate {
  readonly #pauses: SubscriptionPauses;
  readonly #outage: OutageController;
  readonly #connections: TopicConnections;
  readonly #freezeGuard: FreezeGuard | undefined;
  #mode: GateMode = 'open';

  constructor(
    pauses: SubscriptionPauses,
    outage: OutageController,
    connections: TopicConnections,
    freezeGuard?: FreezeGuard,
  ) {
    this.#pauses = pauses;
    this.#outage = outage;
    this.#connections = connections;
    this.#freezeGuard = freezeGuard;
  }

  get mode(): GateMode {
    return this.#mode;
  }

  get isDraining(): boolean {
    return this.#mode === 'draining' || this.#mode === 'running-leftovers';
  }

  /** Whether messages that are already received must wait, apart from probes and trials. */
  get stopsNewRuns(): boolean {
    return this.#mode !== 'open' || this.#pauses.stopsHandlerRuns || this.#outage.isAnyDependencyDown;
  }

  /** Whether the broker may have dropped a connection that still looks open. */
  get doubtsConnections(): boolean {
    return this.#freezeGuard?.mayStartRun() === false;
  }

  setQuiescing(on: boolean): void {
    if (!this.isDraining) this.#mode = on ? 'quiescing' : 'open';
  }

  drain(): void {
    this.#mode = 'draining';
  }

  allowPrefetchedRunsInDrain(): void {
    this.#mode = 'running-leftovers';
  }

  mayStart(record: DeliveryRecord): boolean {
    return this.#mode !== 'draining' && this.mayJoinBatch(record);
  }

  /** Unlike `mayStart`, this allows partial batches to start during shutdown. */
  mayJoinBatch(record: DeliveryRecord): boolean {
    const waitsForProbe = this.#outage.isAnyDependencyDown && !this.#outage.isProbeOrTrialDelivery(record);
    if (this.#pauses.stopsHandlerRuns || waitsForProbe || this.doubtsConnections) return false;
    return this.#connections.isConnected(record.message);
  }
}
