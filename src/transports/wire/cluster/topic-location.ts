// Locates a topic's broker, using the previous broker's hint or a lookup. Follows cluster migrations.
import type { BrokerAddress, Connection } from '../network/connection.js';
import type { HostPort } from '../network/service-url.js';
import type { WireContext } from './wire-context.js';

export class TopicLocation {
  readonly #topic: string;
  readonly #context: Pick<WireContext, 'lookup' | 'pool'>;
  #assigned: BrokerAddress | undefined;
  #cluster: readonly HostPort[] | undefined;
  #rejectRegistration: (reason: Error) => void = () => undefined;

  constructor(context: Pick<WireContext, 'lookup' | 'pool'>, topic: string) {
    this.#context = context;
    this.#topic = topic;
  }

  /** Call when the topic leaves its broker. @param assigned the new broker, if the old one named it. */
  left(reason: Error, assigned: BrokerAddress | undefined): void {
    this.#assigned = assigned;
    this.#rejectRegistration(reason);
  }

  /** Awaits a registration response. Rejects if the topic moves first, because no response will follow. */
  rejectIfMoved<T>(answer: Promise<T>): Promise<T> {
    const moved = new Promise<never>((_, reject) => (this.#rejectRegistration = reject));
    return Promise.race([answer, moved]);
  }

  /** Sends all future lookups to the topic's new cluster. */
  migratedTo(cluster: readonly HostPort[]): void {
    this.#cluster = cluster;
  }

  /** Tries an assigned broker once. Later attempts use a lookup. @throws TransportError */
  connect(): Promise<Connection> {
    const assigned = this.#assigned;
    this.#assigned = undefined;
    const { lookup, pool } = this.#context;
    if (assigned === undefined) return lookup.connectionFor(this.#topic, this.#cluster);
    return pool.to(assigned.physical, assigned.proxyToBroker);
  }
}
