// Reads the output with Java's V5 client, and tells lost messages from stalled workers and from a stalled Java consumer.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ScalableTopic } from '../../support/servers/real-pulsar/cluster/scalable-topic.js';
import type { Peer } from '../../support/servers/real-pulsar/peer.js';
import { log } from '../cluster/waiting.js';

const SCAN_SUBSCRIPTION = 'scan';
/** The controller can withhold a stream consumer's next segment for 15 minutes, so a complete scan ends the wait. */
const STREAM_IDLE_MS = 15_000;
/** Longer than the client's longest reconnect backoff. */
const FAIL_AFTER_IDLE_MS = 75_000;
const POLL_INTERVAL_MS = 1_000;

export interface AuditOptions {
  readonly java: Peer;
  readonly input: ScalableTopic;
  readonly output: ScalableTopic;
  readonly folder: string;
  /** False for transactional workers, which cannot have key order. */
  readonly isOrdered: boolean;
}

export interface Verdict {
  /** Additional copies of one stored input. An input that Java has sent twice counts as two inputs. */
  readonly duplicates: number;
  /** Results that the output holds, but that Java's stream consumer had not received. They are not violations. */
  readonly foundOnlyByScan: number;
  readonly violations: readonly string[];
}

export interface Numbered {
  readonly key: string;
  readonly n: number;
}

export interface Copy extends Numbered {
  readonly originId: string;
}

export class OutputAudit {
  readonly #options: AuditOptions;
  readonly #streamed: Numbered[] = [];

  private constructor(options: AuditOptions) {
    this.#options = options;
  }

  /** Call it before the output's first split, so that every segment is kept for the scan. */
  static async start(options: AuditOptions): Promise<OutputAudit> {
    await options.output.createQueueSubscription(SCAN_SUBSCRIPTION);
    await options.java.request('watch', { topic: options.output.name });
    return new OutputAudit(options);
  }

  /** Returns how many distinct results the stream consumer has received. */
  async pollStream(): Promise<number> {
    for (const result of await this.#request('poll')) this.#streamed.push(result);
    return countDistinct(this.#streamed);
  }

  /** Waits until all results have arrived, or until nothing makes progress. */
  async verdict(sent: number): Promise<Verdict> {
    const { java, output, folder, isOrdered } = this.#options;
    await java.request('scan', { topic: output.name, subscription: SCAN_SUBSCRIPTION });
    const stored = await this.#awaitResults(sent);
    const streamed = this.#streamed;
    writeFileSync(join(folder, 'received.json'), JSON.stringify({ streamed, stored }));
    const arrived = countDistinct(stored);
    const reordered = [
      ...orderViolations(stored).map((violation) => `in the segments, ${violation}`),
      ...orderViolations(streamed).map((violation) => `at the stream consumer, ${violation}`),
    ];
    return {
      duplicates: stored.length - new Set(stored.map(({ originId }) => originId)).size,
      foundOnlyByScan: Math.max(0, arrived - countDistinct(streamed)),
      violations: [
        ...(arrived === sent ? [] : [`${arrived} of ${sent} messages arrived: ${await this.#diagnose()}`]),
        ...(isOrdered ? reordered : []),
      ],
    };
  }

  /** Returns the scanned results in stored order. */
  async #awaitResults(sent: number): Promise<readonly Copy[]> {
    let lastProgress = { count: 0, atMs: Date.now() };
    for (;;) {
      const streamed = await this.pollStream();
      const stored = await this.#request('stored');
      const scanned = countDistinct(stored);
      const progress = `of ${sent} results, ${streamed} streamed and ${scanned} scanned`;
      log(this.#options.folder, `${progress}; input backlog ${(await this.#inputBacklog()) ?? 'unknown'}`);
      if (streamed + scanned > lastProgress.count) lastProgress = { count: streamed + scanned, atMs: Date.now() };
      const idleMs = Date.now() - lastProgress.atMs;
      const isComplete = scanned >= sent && (streamed >= sent || idleMs > STREAM_IDLE_MS);
      if (isComplete || idleMs > FAIL_AFTER_IDLE_MS) return stored;
      await sleep(POLL_INTERVAL_MS);
    }
  }

  async #diagnose(): Promise<string> {
    const inputs = await this.#inputBacklog();
    const outputs = await this.#options.output.backlog(SCAN_SUBSCRIPTION).catch(() => undefined);
    if (inputs === undefined || outputs === undefined) return 'the broker does not report the backlogs';
    if (inputs > 0) return `the workers are stalled with a backlog of ${inputs}`;
    if (outputs > 0) return `Java's consumers are stalled with a backlog of ${outputs}`;
    return 'the others are lost, because neither topic has a backlog';
  }

  #inputBacklog(): Promise<number | undefined> {
    return this.#options.input.backlog('copy').catch(() => undefined);
  }

  async #request(command: 'poll' | 'stored'): Promise<readonly Copy[]> {
    const values = (await this.#options.java.request(command)) as readonly string[];
    return values.map((value) => JSON.parse(value) as Copy);
  }
}

function countDistinct(results: readonly Numbered[]): number {
  return new Set(results.map(({ key, n }) => `${key} ${n}`)).size;
}

/** A message may be repeated after a crash, but its first copy must follow the first copy of its predecessor. */
function orderViolations(results: readonly Numbered[]): string[] {
  const highest = new Map<string, number>();
  return results.flatMap(({ key, n }) => {
    const last = highest.get(key) ?? -1;
    highest.set(key, Math.max(last, n));
    return n > last + 1 ? [`${key}: message ${n} arrived before message ${last + 1}`] : [];
  });
}
