// Publishes the inputs and reads the results through the Java client, so that no verdict depends on Pulsework's own client.
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { clientPrograms } from '../../support/servers/real-pulsar/artifacts.js';
import { Peer } from '../../support/servers/real-pulsar/peer.js';
import { INPUT, NAMESPACES, OUTPUTS, fullName, inputKey, outputsOf, type Numbered } from './workload.js';

const SEND_INTERVAL_MS = 2_000;

/** The Java side adds the id, producer, sequence id and properties, which are saved for diagnosis. */
export interface StoredMessage {
  readonly value: string;
}

interface Sighting extends StoredMessage {
  readonly topic: string;
  readonly atMs: number;
}

export function numberOf({ value }: StoredMessage): number {
  return (JSON.parse(value) as Numbered).n;
}

export class Auditor {
  readonly sightings: Record<string, Record<number, number>> = {};
  readonly #peer: Peer;
  #sent = 0;

  private constructor(peer: Peer) {
    this.#peer = peer;
  }

  static async start(serviceUrl: string, logFile: string): Promise<Auditor> {
    const classPath = await clientPrograms(fileURLToPath(new URL('java', import.meta.url)));
    const args = [
      ...['-Xmx192m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', `-Dauditor.log=${logFile}`],
      `-Dlog4j.configurationFile=${fileURLToPath(new URL('java/log4j2.xml', import.meta.url))}`,
      ...['-cp', classPath, 'Auditor', serviceUrl],
    ];
    return new Auditor(new Peer('the auditor', 'java', args));
  }

  get sent(): number {
    return this.#sent;
  }

  /** Starts to record when each result arrives. */
  async watchOutputs(): Promise<void> {
    for (const namespace of NAMESPACES) {
      for (const output of OUTPUTS) await this.#peer.request('watch', { topic: fullName(namespace, output) });
    }
  }

  /** Publishes the next inputs to each namespace, without waiting for the broker. */
  async send(count: number): Promise<void> {
    const requests = Array.from({ length: count }, () => this.#sent++).flatMap((n) =>
      NAMESPACES.map((namespace) =>
        this.#peer.request('send', {
          topic: fullName(namespace, INPUT),
          key: inputKey(n),
          value: JSON.stringify({ n }),
        }),
      ),
    );
    await Promise.all(requests);
  }

  /** Publishes inputs at a steady rate until `work` has finished. */
  async sendDuring<T>(work: Promise<T>): Promise<T> {
    const finished = Promise.allSettled([work]).then(() => true);
    while (!(await Promise.race([finished, sleep(SEND_INTERVAL_MS, false)]))) await this.send(1);
    return work;
  }

  /** Whether all results of the inputs from `first` up to, but not including, `end` have arrived. */
  async hasResults(first: number, end: number): Promise<boolean> {
    for (const sighting of (await this.#peer.request('poll')) as readonly Sighting[]) {
      (this.sightings[sighting.topic] ??= {})[numberOf(sighting)] ??= sighting.atMs;
    }
    return Array.from({ length: end - first }, (_, at) => first + at).every((n) =>
      NAMESPACES.every((namespace) =>
        outputsOf(n).every((output) => this.sightings[fullName(namespace, output)]?.[n] !== undefined),
      ),
    );
  }

  /** Publishes in a transaction and aborts it. Returns the error if the publish failed. */
  async tryTransaction(partition: string): Promise<string | undefined> {
    return ((await this.#peer.request('try-transaction', { topic: partition })) as readonly string[])[0];
  }

  /** Reads a whole partition. This appends an end marker, so stop the workers first. */
  async read(partition: string): Promise<readonly StoredMessage[]> {
    return (await this.#peer.request('read', { topic: partition })) as readonly StoredMessage[];
  }

  close(): Promise<void> {
    return this.#peer.close();
  }
}
