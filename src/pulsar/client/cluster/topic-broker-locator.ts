// Locates a topic's broker, using the previous broker's hint or a lookup. Follows cluster migrations.
import type { ReceivedMessage } from '../../../core/message/message.js';
import type { BrokerAddress, Connection } from '../network/connection.js';
import type { HostPort } from '../network/service-url.js';
import { appendClusterToSchemaVersion } from './cluster-migrations.js';
import type { WireContext } from './wire-context.js';

export class TopicBrokerLocator {
  readonly #topic: string;
  readonly #context: Pick<WireContext, 'lookup' | 'pool' | 'migrations'>;
  #assignedBroker: BrokerAddress | undefined;
  #migratedCluster: readonly HostPort[] | undefined;
  /** Follows `#migratedCluster` at the next connect. */
  #connectedCluster: readonly HostPort[] | undefined;
  #rejectPendingResponse: (reason: Error) => void = () => undefined;

  constructor(context: Pick<WireContext, 'lookup' | 'pool' | 'migrations'>, topic: string) {
    this.#context = context;
    this.#topic = topic;
  }

  /** Call when the topic leaves its broker. @param assigned the new broker, if the old one named it. */
  onTopicUnloaded(reason: Error, assigned: BrokerAddress | undefined): void {
    this.#assignedBroker = assigned;
    this.#rejectPendingResponse(reason);
  }

  /** Awaits a registration response. Rejects if the topic moves first, because no response will follow. */
  rejectIfTopicUnloaded<T>(answer: Promise<T>): Promise<T> {
    const moved = new Promise<never>((_, reject) => (this.#rejectPendingResponse = reject));
    return Promise.race([answer, moved]);
  }

  /** Sends all future lookups to the topic's new cluster. */
  onTopicMigrated(cluster: readonly HostPort[]): void {
    this.#migratedCluster = cluster;
    this.#context.migrations.record(this.#topic, cluster);
  }

  /** Marks the schema versions of messages that arrived from a cluster that the topic migrated to. */
  appendClusterToSchemaVersions(messages: readonly ReceivedMessage[]): readonly ReceivedMessage[] {
    const cluster = this.#connectedCluster;
    return cluster === undefined ? messages : messages.map((message) => appendClusterToSchemaVersion(message, cluster));
  }

  /** Tries an assigned broker once. Later attempts use a lookup. @throws TransportError */
  connect(): Promise<Connection> {
    const assigned = this.#assignedBroker;
    this.#assignedBroker = undefined;
    this.#connectedCluster = this.#migratedCluster;
    const { lookup, pool } = this.#context;
    if (assigned === undefined) return lookup.connectionFor(this.#topic, this.#migratedCluster);
    return pool.to(assigned.physical, assigned.proxyToBroker);
  }
}
