// Runs a seeded workload of healthy and failing jobs on several workers, in virtual time, and records what happened.
import { EmbeddedBroker, embedded } from '../../../src/embedded.js';
import {
  Runtime,
  consoleLogger,
  defineHandler,
  dependencyDown,
  fixedBackoff,
  minutes,
  retry,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
} from '../../../src/index.js';
import { FakeClock } from '../../../src/testing.js';
import { readTopic } from '../../../src/testing/runtime/read-topic.js';
import { STOCK_BROKER } from '../../support/fixtures/stock-broker.js';
import { scattered } from '../../support/seeded.js';

export const MAX_DELIVERIES = 3;
export const BACKOFF_MS = 60_000;
const TOPIC = 'persistent://public/default/jobs';
const MODES = {
  shared: {},
  'retry-topic': { retryTopic: true },
  ordered: { type: 'key-shared', ordering: 'key', orderedNegativeAck: 'disabled' },
} as const satisfies Record<string, HandlerOptions>;

export interface Shape {
  readonly workers: number;
  readonly batches: boolean;
  readonly batchIndexAck: boolean;
  readonly restarts: boolean;
  readonly mode: keyof typeof MODES;
}

export interface Job {
  readonly id: number;
  /** `slow` ignores its timeout on its first run. `false-outage` always reports that a healthy dependency is down. */
  readonly kind: 'good' | 'bad' | 'slow' | 'false-outage';
  readonly key: string;
  readonly dueMs: number;
}

export interface Run {
  readonly job: Job;
  readonly attempt: number;
  readonly startMs: number;
  endMs: number;
}

export interface History {
  readonly shape: Shape;
  readonly jobs: readonly Job[];
  readonly runs: readonly Run[];
  readonly deadLetters: readonly number[];
  readonly backlog: number;
  /** The jobs that ran after the cursor was reset. */
  readonly replayed: ReadonlySet<number>;
}

/** This many consecutive seeds cover every shape. */
export const SHAPES = 96;

function shapeOf(seed: number): Shape {
  const bit = (value: number): boolean => Math.floor(seed / value) % 2 === 1;
  const mode = (['shared', 'retry-topic', 'ordered'] as const)[seed % 3] ?? 'shared';
  return { workers: 1 + (seed % 4), batches: bit(4), batchIndexAck: bit(8), restarts: bit(16), mode };
}

export class RetryProgram {
  readonly #clock: FakeClock = new FakeClock();
  readonly #shape: Shape;
  readonly #random: () => number;
  readonly #broker: EmbeddedBroker;
  readonly #workers: Runtime[] = [];
  readonly #jobs: Job[] = [];
  readonly #runs: Run[] = [];
  #replayed: Set<number> | undefined;

  constructor(seed: number) {
    this.#shape = shapeOf(seed);
    this.#random = scattered(seed);
    this.#broker = new EmbeddedBroker({
      ...STOCK_BROKER,
      batchIndexAck: this.#shape.batchIndexAck,
      clock: this.#clock,
    });
  }

  async run(): Promise<History> {
    const shape = this.#shape;
    // Retains acknowledged messages for the cursor reset.
    this.#broker.createSubscription(TOPIC, 'retention');
    for (let i = 0; i < shape.workers; i++) this.#workers.push(await this.#start());
    // Each worker identifies a false outage separately, so this needs a worker that keeps the message.
    if (shape.workers === 1 && !shape.restarts) await this.#publish(['false-outage'], 'outage');
    for (let i = 0; i < 20; i++) await this.#publishRandomEntry();
    if (shape.restarts) await this.#restartAll();
    await this.#clock.advanceBy(minutes(120));
    // The reset follows these acknowledgements closely.
    await this.#publish(shape.batches ? ['good', 'good'] : ['good'], 'recent');
    const letters = await readTopic(this.#broker, this.#clock, `${TOPIC}-s-DLQ`, 'audit');
    const deadLetters = letters.map(({ properties }) => Number(properties['job']));
    const backlog = this.#broker.stats(TOPIC).subscriptions.get('s')?.backlog ?? -1;
    const replayed = await this.#resetCursor();
    for (const worker of this.#workers) await this.#finish(worker.drain());
    return { shape, jobs: this.#jobs, runs: this.#runs, deadLetters, backlog, replayed };
  }

  #start(): Promise<Runtime> {
    const handler = defineHandler({
      name: 'jobs',
      source: topic<Job>(TOPIC),
      subscription: 's',
      redelivery: { maxDeliveries: MAX_DELIVERIES, backoff: fixedBackoff(BACKOFF_MS) },
      timeoutMs: 500,
      ...MODES[this.#shape.mode],
      handle: (delivery) => this.#handle(delivery),
    });
    const services = { clock: this.#clock, random: this.#random, logger: consoleLogger({ level: 'silent' }) };
    return Runtime.start({ ...services, transport: embedded({ broker: this.#broker }), handlers: [handler] });
  }

  async #handle({ payload: job, attempt }: Delivery<Job>): Promise<Outcome> {
    if (this.#replayed?.add(job.id) !== undefined) return success();
    const isSlow = job.kind === 'slow' && !this.#runs.some((run) => run.job.id === job.id);
    const run: Run = { job, attempt, startMs: this.#clock.now(), endMs: Infinity };
    this.#runs.push(run);
    await new Promise<void>((resolve) => this.#clock.setTimer(isSlow ? 2 * BACKOFF_MS : this.#below(200), resolve));
    run.endMs = this.#clock.now();
    if (job.kind === 'false-outage') return dependencyDown('db');
    return job.kind === 'bad' ? retry('always fails') : success();
  }

  #publishRandomEntry(): Promise<void> {
    const { batches, mode } = this.#shape;
    const key = `key-${this.#below(10)}`;
    if (mode !== 'ordered' && this.#below(6) === 0) return this.#publish(['good'], key, 1 + this.#below(5_000));
    const kind = (): Job['kind'] => (['bad', 'bad', 'bad', 'slow'] as const)[this.#below(30)] ?? 'good';
    return this.#publish(Array.from({ length: batches ? 1 + this.#below(8) : 1 }, kind), key);
  }

  async #publish(kinds: readonly Job['kind'][], key: string, delayMs = 0): Promise<void> {
    const dueMs = this.#clock.now() + delayMs;
    const messages = kinds.map((kind) => {
      const job: Job = { id: this.#jobs.length, kind, key, dueMs };
      this.#jobs.push(job);
      return { payload: Buffer.from(JSON.stringify(job)), properties: { job: String(job.id) }, key };
    });
    if (messages.length > 1) await this.#broker.publishBatch(TOPIC, messages);
    else await this.#broker.publish(TOPIC, { ...messages[0]!, deliverAtMs: delayMs > 0 ? dueMs : undefined });
    await this.#clock.advanceBy(key.startsWith('key-') ? this.#below(50) : 450);
  }

  async #restartAll(): Promise<void> {
    for (const old of this.#workers.splice(0)) {
      this.#workers.push(await this.#start());
      await this.#finish(old.drain());
      await this.#clock.advanceBy(this.#below(1_000));
    }
  }

  async #resetCursor(): Promise<ReadonlySet<number>> {
    this.#replayed = new Set();
    const transport = embedded({ broker: this.#broker });
    const type = this.#shape.mode === 'ordered' ? 'key-shared' : 'shared';
    const spec = { topics: [TOPIC], subscription: 's', initialPosition: 'earliest', prefetch: 1 } as const;
    const operator = await transport.subscribe({ ...spec, type, consumerName: 'operator' });
    await this.#finish(operator.seek('earliest'));
    await this.#finish(transport.close());
    await this.#clock.advanceBy(minutes(1));
    return this.#replayed;
  }

  async #finish(work: Promise<unknown>): Promise<void> {
    const finished = work.then(() => true);
    do await this.#clock.advanceBy(250);
    while (!(await Promise.race([finished, Promise.resolve(false)])));
  }

  #below(limit: number): number {
    return Math.floor(this.#random() * limit);
  }
}
