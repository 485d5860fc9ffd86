// Repairs two broker defects that stop transactions for every client. The campaign counts each repair in its summary, and the
// workers must still report the stall and lose nothing.
import { readFileSync } from 'node:fs';
import type { ClusterBroker } from '../../support/servers/real-pulsar/cluster/cluster-node.js';
import type { PulsarCluster } from '../../support/servers/real-pulsar/cluster/pulsar-cluster.js';
import type { Auditor } from './auditor.js';
import type { Repair } from './evidence.js';
import { log, retry } from './waiting.js';

/** The broker has already retried so often that its backoff is 10 s or more. Pulsar 5 logs the backoff as a field. */
const STUCK_PENDING_ACKS =
  /.{0,200}Failed to init transaction pending ack\. It will be retried (in |.*retryTimeMs=)\d{5}.*(?=\n.*CursorAlreadyClosed)/;

export class Operator {
  readonly repairs: Repair[] = [];
  readonly #cluster: PulsarCluster;
  readonly #auditor: Auditor;
  readonly #folder: string;
  readonly #logOffsets = new Map<ClusterBroker, number>();

  constructor(cluster: PulsarCluster, auditor: Auditor, folder: string) {
    this.#cluster = cluster;
    this.#auditor = auditor;
    this.#folder = folder;
  }

  /**
   * On Pulsar 4.0.7, one failed transactional write makes a partition reject all later ones until it is unloaded
   * (https://github.com/apache/pulsar/pull/24945). A partition is unloaded only if the Java client fails on it too.
   * @param advised the partitions that the workers' logs say to unload. Each is removed once it has been checked.
   */
  async unloadStuckPartitions(advised: Set<string>): Promise<void> {
    if (this.#cluster.version !== '4.0.7') return;
    for (const partition of Array.from(advised)) {
      const error = await this.#auditor.tryTransaction(partition);
      if (error !== undefined) {
        log(this.#folder, `unloading ${partition}, where the Java client also fails: ${error}`);
        await retry(this.#folder, () => this.#cluster.admin.unload(partition));
        this.repairs.push('unload');
      }
      advised.delete(partition);
    }
  }

  /**
   * After a freeze, the old owner of a topic overwrites the cursor of its pending acknowledgements. The new owner then fails to
   * close that cursor and keeps it cached, so it cannot open the subscription again until it restarts.
   */
  async restartStuckBrokers(): Promise<void> {
    for (const broker of this.#cluster.brokers) {
      const added = this.#newLogOf(broker);
      const line = added.includes('CursorAlreadyClosed') ? STUCK_PENDING_ACKS.exec(added)?.[0] : undefined;
      if (line === undefined) continue;
      log(this.#folder, `restarting broker ${broker.id}, which logged: ${line}`);
      await broker.terminate();
      this.#newLogOf(broker);
      await retry(this.#folder, () => broker.start());
      this.repairs.push('restart');
    }
  }

  #newLogOf(broker: ClusterBroker): string {
    const bytes = readFileSync(broker.folder.logFile);
    const offset = this.#logOffsets.get(broker);
    this.#logOffsets.set(broker, bytes.length);
    return bytes.toString('latin1', offset);
  }
}
