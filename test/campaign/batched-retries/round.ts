// One round: the Java client publishes batches, and four worker processes handle them through a rolling restart.
import { spawn, type ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import type { PulsarAdmin } from '../../support/servers/real-pulsar/pulsar-admin.js';
import type { PulsarPeer } from '../../support/servers/real-pulsar/pulsar-peer.js';
import { eventually } from '../cluster/waiting.js';

const WORKERS = 4;
/** The rolling restart begins when this share of the good jobs has finished. */
const RESTART_AT = 0.25;
const JOBS_PER_CALL = 10_000;

export interface RoundOptions {
  readonly broker: { readonly serviceUrl: string; readonly admin: PulsarAdmin };
  readonly java: PulsarPeer;
  /** The Node arguments that run worker.ts. */
  readonly program: readonly string[];
  readonly jobs: readonly { readonly job: number; readonly fails: boolean }[];
  readonly retryTopic: boolean;
}

export interface RoundResult {
  /** From the first success until every good job has succeeded once. */
  readonly goodMs: number;
  readonly repeats: number;
  readonly violations: readonly string[];
}

export class Round {
  readonly #options: RoundOptions;
  readonly #topic = `persistent://public/default/batched-retries-${randomUUID()}`;
  readonly #workers: ChildProcess[] = [];
  readonly #successes = new Map<number, number>();
  #firstMs: number | undefined;
  #lastMs = 0;

  constructor(options: RoundOptions) {
    this.#options = options;
  }

  async run(): Promise<RoundResult> {
    const good = this.#options.jobs.filter(({ fails }) => !fails).length;
    await this.#publish();
    try {
      const original = await Promise.all(Array.from({ length: WORKERS }, () => this.#start()));
      while (this.#successes.size < good * RESTART_AT) await sleep(20);
      for (const worker of original) {
        await stop(worker);
        await this.#start();
      }
      const isEmpty = await eventually(() => this.#isEmpty());
      await Promise.all(this.#workers.map(stop));
      return await this.#judge(good, isEmpty);
    } finally {
      for (const worker of this.#workers) worker.kill('SIGKILL');
    }
  }

  async #publish(): Promise<void> {
    const { broker, java, jobs } = this.#options;
    await broker.admin.createTopic(this.#topic);
    await broker.admin.createSubscription(this.#topic, 's');
    for (let first = 0; first < jobs.length; first += JOBS_PER_CALL) {
      const messages = jobs.slice(first, first + JOBS_PER_CALL).map((job) => ({ value: JSON.stringify(job) }));
      await java.produce(broker.serviceUrl, this.#topic, messages, { batching: 'on' });
    }
  }

  #start(): Promise<ChildProcess> {
    const { program, broker, retryTopic } = this.#options;
    const args = [...program, broker.serviceUrl, this.#topic, String(retryTopic)];
    const worker = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'pipe'] });
    this.#workers.push(worker);
    let lastLog = '';
    worker.stderr.on('data', (chunk) => (lastLog = String(chunk)));
    return new Promise((resolve, reject) => {
      worker.on('close', () => reject(new Error(`a worker did not start: ${lastLog}`)));
      createInterface({ input: worker.stdout }).on('line', (line) => {
        if (line === 'ready') resolve(worker);
        else if (/^\d+$/.test(line)) this.#succeeded(Number(line));
      });
    });
  }

  #succeeded(job: number): void {
    const earlier = this.#successes.get(job) ?? 0;
    this.#successes.set(job, earlier + 1);
    this.#firstMs ??= performance.now();
    if (earlier === 0) this.#lastMs = performance.now();
  }

  async #isEmpty(): Promise<boolean> {
    const { broker, retryTopic } = this.#options;
    for (const name of retryTopic ? [this.#topic, `${this.#topic}-s-RETRY`] : [this.#topic]) {
      if ((await broker.admin.stats(name)).subscriptions['s']?.msgBacklog !== 0) return false;
    }
    return true;
  }

  async #judge(good: number, isEmpty: boolean): Promise<RoundResult> {
    const { broker, java, jobs, retryTopic } = this.#options;
    const letters = await java.readAll(broker.serviceUrl, `${this.#topic}-s-DLQ`);
    const dead = new Set(letters.map(({ value }) => (JSON.parse(String(value)) as { job: number }).job));
    const runs = [...this.#successes.values()];
    // Without a retry topic, each stopped worker can leave a batch unfinished once.
    const maxRuns = retryTopic || good === jobs.length ? 1 : 1 + WORKERS;
    const counts = {
      'good jobs did not succeed': good - runs.length,
      'good jobs were dead-lettered': jobs.filter(({ job, fails }) => !fails && dead.has(job)).length,
      'bad jobs were not dead-lettered': jobs.filter(({ job, fails }) => fails && !dead.has(job)).length,
      [`good jobs exceeded ${maxRuns} run(s)`]: runs.filter((count) => count > maxRuns).length,
      'workers did not exit cleanly': this.#workers.filter(({ exitCode }) => exitCode !== 0).length,
    };
    const violations = Object.entries(counts).flatMap(([text, count]) => (count > 0 ? `${count} ${text}` : []));
    return {
      goodMs: this.#lastMs - (this.#firstMs ?? 0),
      repeats: runs.reduce((sum, count) => sum + count - 1, 0),
      violations: isEmpty ? violations : [...violations, 'the backlog did not become empty'],
    };
  }
}

async function stop(worker: ChildProcess): Promise<void> {
  if (worker.kill('SIGTERM')) await once(worker, 'close');
}
