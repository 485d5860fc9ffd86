// A large dead letter topic, and the operator processes that work on it.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { buildDeadLetterMessage } from '../../../src/core/outcome/dead-letter.js';
import type { EncodedMessage } from '../../../src/core/message/message.js';
import { parseMessageId } from '../../../src/core/message/message-id.js';
import { DeadLetters, type RedriveOptions } from '../../../src/operations.js';
import { wire, type WireTransport } from '../../../src/wire.js';
import type { SharedPulsar } from '../../support/servers/real-pulsar/shared-pulsar.js';

const PUBLISH_WINDOW = 500;

export interface Measured {
  readonly output: readonly Record<string, unknown>[];
  /** Peak resident memory. */
  readonly megabytes: number;
  readonly durationMs: number;
}

/** The groups alternate, which is the worst case for the broker's acknowledgement state. */
export function fingerprintOf(n: number): 'redriven' | 'killed' | 'kept' {
  if (n % 2 === 0) return 'redriven';
  return n % 4 === 1 ? 'killed' : 'kept';
}

export class Incident {
  readonly #pulsar: SharedPulsar;
  readonly #transport: WireTransport;
  readonly source: string;
  readonly #ledgerPath: string;
  readonly #args: readonly string[];

  /** @param program the Node arguments that run operator.ts. */
  constructor(pulsar: SharedPulsar, program: readonly string[], ledgerPath: string) {
    this.#pulsar = pulsar;
    this.#transport = wire({ serviceUrl: pulsar.serviceUrl });
    this.source = pulsar.newTopic('dead-letters');
    this.#ledgerPath = ledgerPath;
    this.#args = [...program, pulsar.serviceUrl, this.source, ledgerPath];
  }

  async fill(count: number): Promise<void> {
    const publisher = await this.#transport.publisher(this.#topic('DLQ'), { initialSubscription: 'billing' });
    const template = this.#template();
    const pending: Promise<unknown>[] = [];
    for (let n = 0; n < count; n++) {
      const payload = Buffer.from(JSON.stringify({ n, note: 'x'.repeat(200) }));
      const properties = { ...template.properties, 'pulsework-fingerprint': fingerprintOf(n) };
      pending.push(publisher.publish({ payload, key: `k${n}`, properties }, publisher.nextSequenceId()));
      if (pending.length === PUBLISH_WINDOW || n === count - 1) await Promise.all(pending.splice(0));
    }
    await publisher.close();
  }

  async run(...args: string[]): Promise<Measured> {
    const { stdout } = await promisify(execFile)(process.execPath, [...this.#args, ...args]);
    return JSON.parse(stdout) as Measured;
  }

  /** Kills a redrive `afterMs` after it has removed its first letter. Returns false if it ended by itself. */
  async kill(options: RedriveOptions, afterMs: number): Promise<boolean> {
    const args = [...this.#args, 'victim', JSON.stringify(options)];
    const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
    const exit = once(child, 'exit');
    await Promise.race([once(child.stdout, 'data'), exit]);
    await sleep(afterMs);
    child.kill('SIGKILL');
    await exit;
    return child.signalCode === 'SIGKILL';
  }

  /** The letters that the handler ran for, with repeats. */
  handled(): number[] {
    return readFileSync(this.#ledgerPath, 'utf8').split('\n').slice(0, -1).map(Number);
  }

  /** The number of letters that the broker has sent to any consumer or reader. */
  async delivered(): Promise<number> {
    const stats: object = await this.#pulsar.admin.stats(this.#topic('DLQ'));
    return (stats as { msgOutCounter: number }).msgOutCounter;
  }

  /** Unloads the topic first, so that only the acknowledgements that the broker persisted count. */
  async backlog(suffix: 'DLQ' | 'RETRY'): Promise<number[]> {
    const topic = this.#topic(suffix);
    await this.#pulsar.admin.unload(topic);
    const letters = new DeadLetters({ transport: this.#transport }).list({ topic, subscription: 'billing' });
    const numbers: number[] = [];
    for await (const { payload } of letters) numbers.push((payload as { n: number }).n);
    return numbers;
  }

  async close(): Promise<void> {
    await this.#transport.close();
    await Promise.allSettled(['DLQ', 'RETRY'].map((suffix) => this.#pulsar.admin.deleteTopic(this.#topic(suffix))));
  }

  #topic(suffix: string): string {
    return `${this.source}-billing-${suffix}`;
  }

  #template(): EncodedMessage {
    const originId = '1:1:-1';
    const received = { id: parseMessageId(originId), publishTimeMs: 0, redeliveryCount: 0, connection: 1 };
    return buildDeadLetterMessage(
      { ...received, payload: null, properties: {} },
      {
        originTopic: this.source,
        originId,
        cause: 'poison',
        failure: { reason: 'card declined', error: new Error('card declined') },
        handler: 'charge',
        subscription: 'billing',
        attempt: 1,
        firstFailureMs: Date.now(),
        lastFailureMs: Date.now(),
        host: 'worker-1',
        processId: 1,
        redact: undefined,
        maxMessageBytes: this.#transport.maxMessageBytes,
      },
    );
  }
}
