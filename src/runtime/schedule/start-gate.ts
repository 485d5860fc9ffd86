// Decides whether a scheduled delivery may still start after it has waited for its batch or for the attempt store.
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { TopicConnections } from '../state/topic-connections.js';
import type { Outage } from './outage.js';
import type { Pauses } from './pauses.js';

export class StartGate {
  readonly #pauses: Pauses;
  readonly #outage: Outage;
  readonly #connections: TopicConnections;
  #isDraining = false;

  constructor(pauses: Pauses, outage: Outage, connections: TopicConnections) {
    this.#pauses = pauses;
    this.#outage = outage;
    this.#connections = connections;
  }

  get isDraining(): boolean {
    return this.#isDraining;
  }

  drain(): void {
    this.#isDraining = true;
  }

  mayStart(record: DeliveryRecord): boolean {
    return !this.#isDraining && this.mayJoinBatch(record);
  }

  /** Unlike `mayStart`, this allows partial batches to start during shutdown. */
  mayJoinBatch(record: DeliveryRecord): boolean {
    const waitsForProbe = this.#outage.isActive && !this.#outage.isProbe(record);
    return !this.#pauses.stopsRuns && !waitsForProbe && this.#connections.isConnected(record.message);
  }
}
