// Schedules, triggers, limits, heartbeats and queries on several workers that crash, stall and lose calls. The seed selects the
// limits and the faults.
import { isDeepStrictEqual } from 'node:util';
import { Runtime, consoleLogger, minutes, seconds, topic, type WorkflowCodec } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import {
  WorkflowClient,
  Workflows,
  defineWorkflow,
  memoryWorkflowStore,
  signalOn,
  startOn,
  type RunningStep,
  type WorkflowLimit,
  type WorkflowSnapshot,
  type WorkflowStore,
} from 'pulsework/workflow';
import { z } from 'zod';
import { decodeValue } from '../../../src/core/formats/workflow-codec.js';
import type { Clock } from '../../../src/ports/clock.js';
import type { Transport } from '../../../src/ports/transport.js';
import { FAULTS } from '../../../src/testing/faults/faulty-transport.js';
import { withPayloadCodec } from '../../../src/workflow/storage/encoded-store.js';
import type { LimiterCommand } from '../../../src/workflow/limits/limiter-state.js';
import { scattered } from '../../support/seeded.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { testCodec } from '../../support/workflow/test-codec.js';
import { Worker, type FaultStep, type WorkerPlace } from './worker.js';
import { loadStepAnalysis } from '../../../src/workflow/define/step-mutations.js';

const JOBS = ['a1', 'a2', 'b1', 'a3', 'b2'];
const TICKS = [1, 2, 3];
const ROWS = 4;
const logger = consoleLogger({ level: 'silent' });
const jobs = topic('jobs', { payload: z.string() });
const keyOf = (id: string): string => id.slice(0, 1);

/** @returns the violations */
export async function runCoordination(seed: number): Promise<readonly string[]> {
  await loadStepAnalysis();
  return new Coordination(seed, memoryWorkflowStore()).run();
}

class Coordination implements WorkerPlace {
  readonly clock = new FakeClock();
  readonly broker = new EmbeddedBroker({ clock: this.clock });
  readonly store: WorkflowStore;
  readonly #random: () => number;
  readonly #codec: WorkflowCodec | undefined;
  #client: WorkflowClient | undefined;
  readonly #typeLimit: WorkflowLimit;
  readonly #keyLimit: WorkflowLimit;
  readonly #violations: string[] = [];
  /** By workflow id. */
  readonly #storedProgress = new Map<string, number>();
  readonly #begunMs = new Map<string, number>();
  #processes = 0;

  constructor(seed: number, store: WorkflowStore) {
    this.#random = scattered(seed);
    this.#codec = seed % 3 === 0 ? testCodec() : undefined;
    const limit = (): WorkflowLimit => {
      const concurrency = this.#pick([1, 2]);
      const rate = { limit: this.#pick([1, 2]), perMs: seconds(20) };
      return this.#pick([{ concurrency }, { rate }, { concurrency, rate }]);
    };
    this.#typeLimit = limit();
    this.#keyLimit = limit();
    this.store = storeWith(store, {
      close: async () => undefined,
      write: async (key, write) => {
        const answer = await store.write(key, write);
        const stored = 'waits' in write.change ? write.change.waits[0]?.heartbeat?.progress : undefined;
        const progress = decodeValue(stored, this.#codec);
        if (typeof progress === 'number') this.#storedProgress.set(key.id, progress);
        return answer;
      },
      append: (key, event, times) => {
        const command = decodeValue(event.payload, this.#codec) as LimiterCommand | undefined;
        const place = `${key.id === 'type' ? 'type' : 'key'} ${command?.id}`;
        if (command?.kind === 'begun' && !this.#begunMs.has(place)) this.#begunMs.set(place, command.atMs);
        return store.append(key, event, times);
      },
    });
  }

  async run(): Promise<readonly string[]> {
    const tickIds = await this.#setSchedule();
    this.broker.createSubscription('jobs', 'pulsework-workflow-job');
    for (let count = this.#pick([1, 2, 3]); count > 0; count--) {
      const worker = new Worker(this);
      worker.start();
      const fault = this.#pick(['kill', 'cut', 'freeze'] as const);
      this.clock.setTimer(this.#below(minutes(3)), () => worker[fault](this.#below(minutes(2))));
    }
    for (const id of JOBS) {
      const message = { payload: Buffer.from(JSON.stringify(id)), key: id, properties: {} };
      this.clock.setTimer(this.#below(seconds(10)), () => void this.broker.publish('jobs', message));
    }
    const queries = JOBS.map((id) => this.#queryLater(id));
    const expected = [...JOBS, ...tickIds].toSorted();
    const completed = () => this.store.list({ name: 'job', status: 'completed', limit: 100 });
    for (let minute = 0; minute < 60 && (await completed()).length < expected.length; minute++) {
      await this.clock.advanceBy(minutes(1));
    }
    let isAnswered = false;
    void Promise.all(queries).then(() => (isAnswered = true));
    await this.clock.advanceUntil(() => isAnswered, { stepMs: minutes(1), maxMs: minutes(70) });
    const records = await withPayloadCodec(this.store, this.#codec).list({ name: 'job', limit: 100 });
    const ends = records.map(({ id, status, result }) => `${id} ${status} ${String(result)}`).toSorted();
    if (
      !isDeepStrictEqual(
        ends,
        expected.map((id) => `${id} completed ${JOBS.includes(id) ? 1 : 0}`),
      )
    ) {
      return [`each message and tick must complete one workflow with its signals, got: ${ends.join(', ')}`];
    }
    const all = (await Promise.all(records.map((key) => this.store.read(key)))).filter((each) => each !== undefined);
    this.#checkLimit('type', this.#typeLimit, all);
    for (const key of ['a', 'b', 's']) {
      this.#checkLimit(
        'key',
        this.#keyLimit,
        all.filter(({ record }) => keyOf(record.id) === key),
      );
    }
    return this.#violations;
  }

  faultsOfNext(): readonly FaultStep[] {
    const process = this.#processes++;
    const fault = (): FaultStep => ({ do: 'fault', process, at: 1 + this.#below(300), fault: this.#pick(FAULTS) });
    return process < 6 ? [fault(), fault()] : [];
  }

  restartMs(): number {
    return this.#pick([100, seconds(5), seconds(90)]);
  }

  async serve(transport: Transport, store: WorkflowStore, clock: Clock): Promise<void> {
    const runtime = await Runtime.start({
      transport,
      handlers: [],
      logger,
      random: this.#random,
      workflowCodec: this.#codec,
    });
    await Workflows.start({ runtime, store, definitions: [this.#definition(clock)], scanIntervalMs: seconds(20) });
  }

  /** @returns the ids of the workflows that the schedule must start */
  async #setSchedule(): Promise<string[]> {
    const { clock, broker, store } = this;
    await clock.advanceBy(minutes(60) - (clock.now() % minutes(60)));
    const set = async (): Promise<void> => {
      const runtime = await Runtime.start({
        transport: embedded({ broker }),
        handlers: [],
        logger,
        random: this.#random,
        workflowCodec: this.#codec,
      });
      const client = await WorkflowClient.connect({ runtime, store, contracts: [this.#definition(clock)] });
      this.#client = client;
      const overlap = this.#pick(['allow', 'queue'] as const);
      await client.schedules.set('job', 's', { cron: `${TICKS.join()} * * * *`, input: 's', catchUp: 'all', overlap });
    };
    await Promise.all([set(), clock.advanceBy(0)]);
    return TICKS.map((minute) => `s@${new Date(clock.now() + minutes(minute)).toISOString()}`);
  }

  /** A query for an existing workflow must get its own answer, whichever worker crashes meanwhile. */
  async #queryLater(id: string): Promise<void> {
    await new Promise<void>((resolve) => this.clock.setTimer(this.#below(minutes(3)), resolve));
    if ((await this.store.get({ name: 'job', id })) === undefined) return;
    const answer = await this.#client?.query('job', id, 'echo', id, { timeoutMs: minutes(60) }).catch(String);
    if (answer !== `${id} ${id}`) this.#violations.push(`the query of ${id} returned ${String(answer)}`);
  }

  #definition(clock: Clock) {
    return defineWorkflow({
      name: 'job',
      version: 1,
      input: z.string(),
      limits: { ...this.#typeLimit, perKey: { ...this.#keyLimit, key: keyOf } },
      triggers: [
        signalOn(jobs, { signal: 'seen', id: ({ payload }) => payload }),
        startOn(jobs, { id: ({ payload }) => payload }),
      ],
      run: async (flow) => {
        flow.query('echo', (input) => `${flow.id} ${String(input)}`);
        await flow.step('copy', (step) => this.#copy(flow.id, step, clock), { heartbeatTimeoutMs: seconds(10) });
        let signals = 0;
        while ((await flow.signal('seen', { timeoutMs: seconds(5) })) !== undefined) signals += 1;
        return signals;
      },
    });
  }

  async #copy(id: string, { progress = 0, heartbeat, signal }: RunningStep, clock: Clock): Promise<void> {
    if (Number(progress) < (this.#storedProgress.get(id) ?? 0)) this.#violations.push(`${id} lost stored progress`);
    for (let row = Number(progress); row < ROWS; row++) {
      await new Promise<void>((resolve) => clock.setTimer(seconds(2), resolve));
      signal.throwIfAborted();
      heartbeat(row + 1);
    }
  }

  #checkLimit(scope: string, { concurrency = Infinity, rate }: WorkflowLimit, all: readonly WorkflowSnapshot[]): void {
    const spans = all.map(({ record, journal }) => ({
      fromMs: journal[0]?.atMs ?? 0,
      toMs: record.endedMs ?? Infinity,
    }));
    if (peak(spans) > concurrency) this.#violations.push(`the concurrency of a ${scope} reached ${peak(spans)}`);
    if (rate === undefined) return;
    // A crash can separate the admission from the first journal entry.
    const times = all.map(({ record }) => this.#begunMs.get(`${scope} ${record.id}`) ?? 0);
    const most = peak(times.map((fromMs) => ({ fromMs, toMs: fromMs + rate.perMs })));
    if (most > rate.limit) this.#violations.push(`the rate of a ${scope} reached ${most}`);
  }

  #below(limit: number): number {
    return Math.floor(this.#random() * limit);
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#below(choices.length)] as T;
  }
}

function peak(spans: readonly { readonly fromMs: number; readonly toMs: number }[]): number {
  return Math.max(
    ...spans.map((span) => spans.filter(({ fromMs, toMs }) => fromMs <= span.fromMs && span.fromMs < toMs).length),
  );
}
