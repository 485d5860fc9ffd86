// `load-balance`: handler speed, message size and the number of workers change during a run, in virtual time.
import { sleep } from '../../../src/core/base/async/waits.js';
import { EmbeddedBroker, embedded } from '../../../src/embedded.js';
import {
  Runtime,
  defineHandler,
  seconds,
  success,
  topic,
  type Delivery,
  type Plugin,
  type Subscription,
} from '../../../src/index.js';
import { FakeClock } from '../../../src/testing.js';
import { scattered } from '../../support/seeded.js';
import type { Campaign } from '../campaign.js';

/** A worker keeps what it expects to start within 5 s, and needs about as long to notice that it has turned slow. */
const MAX_IDLE_MS = seconds(12);
const MAX_BATCH_BYTES = 40_000;
const MAX_PADDING = 10_000;
/** The embedded transport prefetches at most this many messages per subscription. */
const MAX_PREFETCH = 32;
const KEYS = 12;

interface Job {
  readonly id: number;
  readonly ms: number;
  readonly padding: string;
}

interface Worker {
  runtime?: Runtime;
  readonly subscriptions: Subscription[];
  isTakingWork: boolean;
  /** Messages that are being handled or wait for their batch. */
  messages: number;
  bytes: number;
  idleMs: number;
}

class LoadProgram {
  readonly #clock = new FakeClock();
  readonly #broker = new EmbeddedBroker({ clock: this.#clock });
  readonly #random: () => number;
  readonly #shape;
  readonly #workers: Worker[] = [];
  /** Jobs that have started or have joined a batch. */
  readonly #accepted = new Set<number>();
  readonly #started = new Set<number>();
  readonly #lastOfKey = new Map<number, number>();
  readonly #violations = new Set<string>();
  #published = 0;

  constructor(seed: number) {
    this.#random = scattered(seed);
    const mode = this.#pick(['shared', 'shared', 'retry-topic', 'ordered']);
    this.#shape = {
      mode,
      concurrency: this.#pick([1, 4, 16]),
      batches: this.#pick([false, true]),
      partitions: this.#pick([0, 3]),
    };
    if (this.#shape.partitions > 0) this.#broker.createPartitionedTopic('jobs', this.#shape.partitions);
  }

  async run(): Promise<readonly string[]> {
    await this.#addWorker();
    for (let phase = 0; phase < 5; phase++) {
      const ms = this.#pick([0, 50, seconds(2), seconds(20)]);
      const padding = 'x'.repeat(this.#pick([10, MAX_PADDING]));
      for (let left = this.#pick([3, 20, 60]); left > 0; left--) {
        const job: Job = { id: this.#published++, ms, padding };
        await this.#broker.publish('jobs', {
          payload: Buffer.from(JSON.stringify(job)),
          properties: {},
          key: `k${job.id % KEYS}`,
        });
      }
      await this.#observe(1);
      await this.#changeWorkers();
      await this.#observe(this.#pick([1, 10, 40]));
    }
    for (const { runtime } of this.#workers) {
      if (runtime?.state === 'running') runtime.subscription('s', 'jobs').resume();
    }
    for (let left = 1_000; left > 0 && this.#started.size < this.#published; left--) await this.#observe(10);
    if (this.#started.size < this.#published) this.#violations.add('some jobs never ran');
    const drained = Promise.all(this.#workers.map(async ({ runtime }) => runtime?.drain()));
    await this.#clock.advanceBy(seconds(40));
    await drained;
    return [...this.#violations].map((text) => `${text} (${JSON.stringify(this.#shape)})`);
  }

  #pick<T>(values: readonly T[]): T {
    return values[Math.floor(this.#random() * values.length)] as T;
  }

  async #changeWorkers(): Promise<void> {
    const change = this.#pick(['add', 'add', 'replace', 'pause']);
    const worker = this.#pick(this.#workers.filter(({ isTakingWork }) => isTakingWork));
    await this.#addWorker();
    if (change === 'add') return;
    worker.isTakingWork = false;
    if (change === 'pause') worker.runtime?.subscription('s', 'jobs').pause();
    else void worker.runtime?.drain({ deadlineMs: seconds(600) });
  }

  async #addWorker(): Promise<void> {
    const { mode, concurrency, batches } = this.#shape;
    const worker: Worker = { subscriptions: [], isTakingWork: true, messages: 0, bytes: 0, idleMs: 0 };
    const transport = embedded({ broker: this.#broker });
    const subscribe = transport.subscribe.bind(transport);
    transport.subscribe = async (spec) => {
      const subscription = await subscribe(spec);
      worker.subscriptions.push(subscription);
      return subscription;
    };
    const meter: Plugin = {
      name: 'meter',
      aroundHandler: async (delivery, next) => {
        const { id, padding } = delivery.payload as Job;
        this.#accepted.add(id);
        const count = (change: 1 | -1): void => {
          worker.messages += change;
          worker.bytes += change * padding.length;
        };
        count(1);
        try {
          return await next();
        } finally {
          count(-1);
        }
      },
    };
    const isOrdered = mode === 'ordered';
    const options = {
      name: 'h',
      source: topic<Job>('jobs'),
      subscription: 's',
      concurrency,
      retryTopic: mode === 'retry-topic',
      ...(isOrdered && ({ type: 'key-shared', ordering: 'key' } as const)),
    };
    const batch = { maxMessages: 20, maxBytes: MAX_BATCH_BYTES, maxMessagesPerKey: isOrdered ? 5 : undefined };
    const handler = batches
      ? defineHandler({ ...options, batch, handle: (deliveries) => this.#handle(deliveries) })
      : defineHandler({ ...options, handle: (delivery) => this.#handle([delivery]) });
    const ignore = (): void => undefined;
    const logger = {
      debug: ignore,
      info: ignore,
      warn: ignore,
      error: (text: string) => void this.#violations.add(`logged "${text}"`),
    };
    worker.runtime = await Runtime.start({
      transport,
      clock: this.#clock,
      logger,
      plugins: [meter],
      handlers: [handler],
    });
    this.#workers.push(worker);
  }

  async #handle(deliveries: readonly Delivery<Job>[]) {
    for (const {
      payload: { id },
      attempt,
    } of deliveries) {
      if (this.#started.has(id) || attempt !== 1) this.#violations.add(`job ${id} ran again, or used an attempt`);
      if (this.#shape.mode === 'ordered' && id < (this.#lastOfKey.get(id % KEYS) ?? 0)) {
        this.#violations.add(`job ${id} was overtaken`);
      }
      this.#started.add(id);
      this.#lastOfKey.set(id % KEYS, id);
    }
    await sleep(this.#clock, Math.max(...deliveries.map(({ payload }) => payload.ms)));
    return success();
  }

  async #observe(durationSeconds: number): Promise<void> {
    const { mode, concurrency, batches } = this.#shape;
    const maxInPipeline = batches ? concurrency * MAX_BATCH_BYTES + MAX_PADDING : concurrency * MAX_PADDING;
    for (let second = 0; second < durationSeconds; second++) {
      await this.#clock.advanceBy(seconds(1));
      // The meter sees a job only once its batch starts.
      const awaitingBatch = this.#workers.reduce(
        (sum, { runtime, messages }) => sum + Math.max(0, (runtime?.health()[0]?.running ?? 0) - messages),
        0,
      );
      // On Key_Shared, a job cannot move to any idle worker.
      const isWorkWaiting = mode !== 'ordered' && this.#published > this.#accepted.size + awaitingBatch;
      for (const worker of this.#workers) {
        worker.idleMs = isWorkWaiting && worker.isTakingWork && worker.messages === 0 ? worker.idleMs + seconds(1) : 0;
        if (worker.idleMs > MAX_IDLE_MS) this.#violations.add('a worker was idle while another held unstarted jobs');
        const prefetched = worker.subscriptions.flatMap(
          ({ prefetchControl }) => prefetchControl?.queuedMessages() ?? [],
        );
        if (worker.bytes > maxInPipeline || prefetched.length > MAX_PREFETCH) {
          this.#violations.add('a worker exceeded its memory bound');
        }
      }
    }
  }
}

export const loadBalanceCampaign: Campaign = {
  name: 'load-balance',
  says: 'varies handler speed, message size and workers; no worker may idle while another holds work, or exceed its memory bound',
  defaultRuns: 200,
  run: (seed) => new LoadProgram(seed).run(),
};
