// The workers, jobs and faults of one liveness run, on the embedded broker in virtual time.
import { sleep } from '../../../src/core/base/async/waits.js';
import { EmbeddedBroker, embedded, memoryMetadataStore } from '../../../src/embedded.js';
import {
  Runtime,
  TransportError,
  consoleLogger,
  days,
  defineHandler,
  fixedBackoff,
  idempotent,
  memoryIdempotencyStore,
  poison,
  retry,
  success,
  topic,
  type Delivery,
  type HandlerDefinition,
  type Outcome,
  type SettlementReport,
  type Transport,
} from '../../../src/index.js';
import { FakeClock } from '../../../src/testing.js';
import { transportWith } from '../../support/fakes/transport-with.js';
import { STOCK_BROKER } from '../../support/fixtures/stock-broker.js';
import { scattered } from '../../support/seeded.js';
import type { Condition, HandlerShape, Program, Step } from './program.js';
import { pairedWith } from '../../support/outcome-of-each.js';

export interface Job {
  readonly id: number;
  readonly handler: number;
  readonly isPoison: boolean;
  /** Whether one of its runs failed, hung or reported the database as down. */
  mayFail: boolean;
  end: 'acknowledge' | 'dead-letter' | undefined;
}

interface SlowRun {
  readonly kind: 'hang' | 'long';
  readonly handler: number;
  readonly finish: () => void;
}

class DatabaseDown extends Error {}

const OUTPUT = topic<string>('output');
const PADDING = 'x'.repeat(100);
const RUN_MS = 10;
const DRAIN_DEADLINE_MS = 20_000;

export class LivenessWorld {
  readonly clock: FakeClock = new FakeClock();
  readonly broker: EmbeddedBroker;
  readonly workers: Runtime[] = [];
  readonly jobs: Job[] = [];
  readonly slowRuns: Set<SlowRun> = new Set();
  /** By handler: when a run last began or a job last ended. */
  readonly lastProgressMs: number[] = [0, 0];
  /** Handlers with one slot that began a call while the output of an earlier call waited. */
  readonly overtakers: Set<number> = new Set();
  unfinishedDrainCount = 0;
  readonly #setting: Program['setting'];
  readonly #random: () => number;
  readonly #conditions: Set<Condition> = new Set();
  readonly #nextSlowRun: Map<number, SlowRun['kind']> = new Map();
  /** The worker that holds each job's unpublished output. */
  readonly #workerByWaitingOutput: Map<Job, Runtime> = new Map();
  readonly #idempotencyStore = memoryIdempotencyStore();
  #mayHaveMovedJobs = false;

  constructor(setting: Program['setting']) {
    this.#setting = setting;
    this.#random = scattered(setting.seed + 1);
    const transactions = { store: memoryMetadataStore() };
    this.broker = new EmbeddedBroker({ ...STOCK_BROKER, clock: this.clock, transactions });
  }

  async start(): Promise<void> {
    await this.broker.open();
    for (let i = 0; i < this.#setting.workers; i++) await this.#startWorker();
    // A Failover consumer becomes active.
    await this.clock.advanceBy(2_000);
  }

  async take(step: Step): Promise<void> {
    switch (step.kind) {
      case 'publish':
        for (let i = 0; i < step.count; i++) await this.publish(step.handler, `key-${i % 3}`, step.isPoison);
        return;
      case 'toggle':
        if (!this.#conditions.delete(step.condition)) this.#conditions.add(step.condition);
        return;
      case 'hang':
      case 'long':
        return void this.#nextSlowRun.set(step.handler, step.kind);
      case 'unload':
        this.#mayHaveMovedJobs = true;
        this.broker.unload(`jobs-${step.handler}`);
        return;
      case 'replace-worker':
        return this.#replaceWorker();
      case 'wait':
        return this.clock.advanceBy(step.ms);
    }
  }

  async publish(handler: number, key: string, isPoison = false): Promise<Job> {
    const job: Job = { id: this.jobs.length, handler, isPoison, mayFail: isPoison, end: undefined };
    const id = String(this.jobs.push(job) - 1);
    await this.broker.publish(`jobs-${handler}`, { payload: Buffer.from(id), properties: { job: id }, key });
    return job;
  }

  /** Long jobs continue, because they are not faults. */
  endFaults(): void {
    this.#conditions.clear();
    this.#nextSlowRun.clear();
    for (const run of this.slowRuns) if (run.kind === 'hang') run.finish();
  }

  endLongJobs(): void {
    for (const run of this.slowRuns) run.finish();
  }

  drainAll(): void {
    for (const worker of this.workers.splice(0)) this.#drain(worker);
  }

  async #replaceWorker(): Promise<void> {
    this.#mayHaveMovedJobs = true;
    await this.#startWorker();
    this.#drain(this.workers.shift()!);
  }

  #drain(worker: Runtime): void {
    this.unfinishedDrainCount++;
    void worker.drain({ deadlineMs: DRAIN_DEADLINE_MS }).then(() => this.unfinishedDrainCount--);
  }

  async #startWorker(): Promise<void> {
    const worker: Runtime = await Runtime.start({
      transport: this.#transport(),
      clock: this.clock,
      random: this.#random,
      logger: consoleLogger({ level: 'silent' }),
      plugins: [{ name: 'ledger', onSettled: (report) => this.#onSettled(report) }],
      handlers: this.#setting.handlers.map((shape, index) => this.#define(shape, index, () => worker)),
    });
    this.workers.push(worker);
  }

  #transport(): Transport {
    const inner = embedded({ broker: this.broker });
    return transportWith(inner, {
      newTransaction: (options) => inner.newTransaction(options),
      publisher: async (name, options) => {
        const publisher = await inner.publisher(name, options);
        return {
          topic: publisher.topic,
          nextSequenceId: () => publisher.nextSequenceId(),
          close: () => publisher.close(),
          publish: async (...args) => {
            this.#throwIfUnavailable(name);
            const receipt = await publisher.publish(...args);
            if (name.endsWith(OUTPUT.name)) {
              this.#workerByWaitingOutput.delete(this.jobs[Number(args[0].properties['job'])]!);
            }
            return receipt;
          },
        };
      },
    });
  }

  #throwIfUnavailable(name: string): void {
    const isOutput = name.endsWith(OUTPUT.name);
    if (this.#conditions.has(isOutput ? 'output-down' : 'letters-down')) {
      throw new TransportError('CONNECTION_LOST', `${name} is unreachable`, { retriable: true });
    }
    if (isOutput && this.#conditions.has('output-rejected')) {
      throw new TransportError('TOPIC_NOT_FOUND', `${name} does not exist`, { retriable: false });
    }
  }

  #define(shape: HandlerShape, index: number, worker: () => Runtime): HandlerDefinition {
    const key = ({ payload }: Delivery): string => String(payload);
    const common = {
      name: `handler-${index}`,
      source: topic<number>(`jobs-${index}`),
      subscription: 's',
      outage: [{ dependency: 'db', errors: [DatabaseDown] }],
      redelivery: { maxDeliveries: 4, backoff: fixedBackoff(2_000) },
      ...shape.options,
      ...(shape.isIdempotent && {
        idempotent: idempotent({ key, scope: 'once', store: this.#idempotencyStore, ttlMs: days(1) }),
      }),
    };
    const run = (deliveries: readonly Delivery<number>[]): Promise<Outcome[]> => this.#run(index, deliveries, worker);
    return shape.batch === undefined
      ? defineHandler({ ...common, handle: async (delivery) => (await run([delivery]))[0]! })
      : defineHandler({ ...common, batch: shape.batch, handle: async (all) => pairedWith(all, await run(all)) });
  }

  async #run(handler: number, deliveries: readonly Delivery<number>[], worker: () => Runtime): Promise<Outcome[]> {
    const { output } = this.#setting.handlers[handler]!;
    const jobs = deliveries.map(({ payload }) => this.jobs[payload]!);
    const slowKind = this.#nextSlowRun.get(handler);
    const excuse = (): void => jobs.forEach((job) => (job.mayFail = true));
    this.#nextSlowRun.delete(handler);
    if (this.#overtakesOutput(handler, worker())) this.overtakers.add(handler);
    this.lastProgressMs[handler] = this.clock.now();
    if (slowKind !== undefined) excuse();
    await (slowKind ? this.#runSlowly(slowKind, handler, deliveries[0]!.signal) : sleep(this.clock, RUN_MS));
    if (this.#conditions.has('db-down') || this.#conditions.has('all-fail')) excuse();
    if (this.#conditions.has('db-down')) throw new DatabaseDown();
    if (this.#conditions.has('all-fail')) return jobs.map(() => retry('everything fails'));
    if (output === 'calls') await worker().publisher(OUTPUT).publish('called');
    return jobs.map((job) => {
      if (job.isPoison) return poison('bad job');
      if (output !== 'returns') return success();
      if (slowKind === undefined) this.#workerByWaitingOutput.set(job, worker());
      return success(OUTPUT.message(PADDING, { properties: { job: String(job.id) } }));
    });
  }

  /** The result of a key group's later message may be discarded, and then has no output. */
  #overtakesOutput(handler: number, worker: Runtime): boolean {
    const { options, batch } = this.#setting.handlers[handler]!;
    if (options.concurrency > 1 || batch?.maxMessagesPerKey !== undefined || this.#mayHaveMovedJobs) return false;
    return [...this.#workerByWaitingOutput].some(([job, holder]) => job.handler === handler && holder === worker);
  }

  #runSlowly(kind: SlowRun['kind'], handler: number, signal: AbortSignal): Promise<void> {
    let run: SlowRun;
    return new Promise<void>((finish, reject) => {
      this.slowRuns.add((run = { kind, handler, finish }));
      signal.addEventListener('abort', () => reject(signal.reason as Error));
    }).finally(() => this.slowRuns.delete(run));
  }

  #onSettled({ properties, settlement }: SettlementReport): void {
    if (settlement !== 'acknowledge' && settlement !== 'dead-letter') return;
    const job = this.jobs[Number(properties['job'])]!;
    job.end = settlement;
    this.lastProgressMs[job.handler] = this.clock.now();
  }
}
