// Sends steady traffic through one cell in virtual time, and measures what happens to its items.
import { createHash } from 'node:crypto';
import { minutes, seconds } from '../../../src/index.js';
import type { FleetProcess, TestFleet } from '../../../src/testing.js';
import type { WorkflowClient, WorkflowStore } from '../../../src/workflow.js';
import { isWorkflow, type Cell } from './cells.js';
import { INPUT_TOPIC, SET_UPS, Unavailable, WORKFLOW_NAME, outage, type Build, type World } from './set-ups.js';
import { TROUBLES, type Dice, type Fault, type Trouble } from './troubles.js';

const TROUBLE_START_MS = minutes(1);
const CALL_MS = 200;
/** The client of the dependency has a timeout of its own, which is longer than the handler's. */
const CALL_MS_BY_FAULT: Readonly<Record<Fault, number>> = {
  fail: CALL_MS,
  down: CALL_MS,
  slow: seconds(15),
  hang: seconds(30),
};
const BULK_START_MS = 300;
const CRASH_DOWNTIME_MS = seconds(5);
const MAX_CATCH_UP_MS = minutes(100);
const KEY_COUNT = 500;
const TENANT_COUNT = 10;

export interface Measurement {
  readonly healthy: number;
  /** The waits of healthy items, in seconds. */
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
  readonly validDeadLetters: number;
  readonly duplicates: number;
  readonly unfinished: number;
  /** Includes dead letters, so that a late success in place of a dead letter is no regression. */
  readonly validOverAnHour: number;
}

interface Item {
  readonly item: number;
  readonly key: number;
  readonly tenant: number;
  readonly isBulk: boolean;
  readonly sentMs: number;
  calls: number;
  effects: number;
  isTroubled: boolean;
  isDead: boolean;
  doneMs: number | undefined;
}

export function measure(build: Build, cell: Cell, seed: number): Promise<Measurement> {
  return new TrafficRun(build, cell, seed).measure();
}

class TrafficRun {
  readonly #build: Build;
  readonly #cell: Cell;
  readonly #trouble: Trouble;
  readonly #isWorkflow: boolean;
  readonly #dice: Dice;
  readonly #items: Item[] = [];
  #fleet!: TestFleet;
  #client: WorkflowClient | undefined;
  #startMs = 0;

  constructor(build: Build, cell: Cell, seed: number) {
    this.#build = build;
    this.#cell = cell;
    this.#trouble = TROUBLES[cell.trouble];
    this.#isWorkflow = isWorkflow(cell.setUp);
    this.#dice = (...subject) =>
      createHash('md5').update(`${seed} ${subject.join()}`).digest().readUInt32BE() / 2 ** 32;
  }

  async measure(): Promise<Measurement> {
    const options = { workers: this.#cell.workers, workflowStore: this.#createBusyStore() };
    const fleet = await this.#build.testFleet((worker) => this.#configOf(worker), options);
    this.#fleet = fleet;
    try {
      // The client only needs the contract, and makes no call that sleeps.
      const { workflows } = this.#configOf({ sleep: () => Promise.resolve() });
      if (workflows !== undefined) this.#client = await fleet.connectClient(workflows.definitions.slice(0, 1));
      this.#startMs = fleet.clock.now();
      this.#scheduleArrival(0);
      await fleet.advanceBy(TROUBLE_START_MS);
      await this.#causeTrouble();
      await fleet.advanceBy(this.#arrivalsMs - this.#nowMs);
      await this.#catchUp();
      return this.#summarize();
    } finally {
      await fleet.close();
    }
  }

  get #nowMs(): number {
    return this.#fleet.clock.now() - this.#startMs;
  }

  get #arrivalsMs(): number {
    return this.#trouble.arrivalsMs ?? minutes(6);
  }

  #configOf(worker: Pick<FleetProcess, 'sleep'>) {
    const { defineHandler, success } = this.#build;
    const { handlers = [], workflows } = SET_UPS[this.#cell.setUp](this.#build, this.#worldOf(worker));
    const neighbour = { name: 'neighbour', source: INPUT_TOPIC, subscription: 'n', outage, handle: () => success() };
    const neighbours = this.#trouble.pausesNeighbour === true ? [defineHandler(neighbour)] : [];
    return { status: false as const, handlers: [...handlers, ...neighbours], workflows };
  }

  #worldOf(worker: Pick<FleetProcess, 'sleep'>): World {
    return {
      call: async (index, signal) => {
        const item = this.#items[index]!;
        const isTroubledTime = this.#nowMs >= TROUBLE_START_MS && this.#nowMs < (this.#trouble.endMs ?? Infinity);
        const fault = isTroubledTime ? this.#trouble.faultOf?.(item, this.#dice) : undefined;
        item.calls += 1;
        item.isTroubled ||= fault !== undefined;
        await worker.sleep(fault === undefined ? CALL_MS : CALL_MS_BY_FAULT[fault], signal).catch(() => undefined);
        if (signal.aborted || fault === 'hang' || fault === 'down') throw new Unavailable('no answer');
        if (fault === 'fail') throw new Error('refused');
      },
      onDone: (index) => {
        const item = this.#items[index]!;
        item.effects += 1;
        item.doneMs ??= this.#nowMs;
      },
      onFailed: (index) => {
        this.#items[index]!.isDead = true;
      },
    };
  }

  /** Stores the starts of a burst one by one. With an instant store, no backlog would form. */
  #createBusyStore(): WorkflowStore {
    const store = this.#build.memoryWorkflowStore();
    const start = store.start.bind(store);
    let freeMs = 0;
    store.start = async (key, ...rest) => {
      if (this.#items[Number(key.id)]?.isBulk === true) {
        const { clock } = this.#fleet;
        freeMs = Math.max(freeMs, clock.now()) + BULK_START_MS;
        await new Promise<void>((resolve) => clock.setTimer(freeMs - clock.now(), resolve));
      }
      return start(key, ...rest);
    };
    return store;
  }

  /** Timers keep the items coming during a restart. */
  #scheduleArrival(count: number): void {
    if (this.#nowMs >= this.#arrivalsMs) return;
    const perSecond = (this.#trouble.perSecond ?? 3) / (this.#isWorkflow ? 5 : 1);
    const gapMs = Math.round((-Math.log(1 - this.#dice('gap', count)) * seconds(1)) / perSecond);
    this.#fleet.clock.setTimer(gapMs, () => {
      void this.#send(false);
      this.#scheduleArrival(count + 1);
    });
  }

  async #send(isBulk: boolean): Promise<void> {
    const item = this.#items.length;
    const key = Math.floor(this.#dice('key', item) * KEY_COUNT);
    const tenant = isBulk ? TENANT_COUNT : key % TENANT_COUNT;
    const state = { calls: 0, effects: 0, isTroubled: false, isDead: false, doneMs: undefined };
    this.#items.push({ item, key, tenant, isBulk, sentMs: this.#nowMs, ...state });
    if (!this.#isWorkflow || this.#trouble.pausesNeighbour === true) {
      await this.#fleet.publish(INPUT_TOPIC, item, { key: String(key), properties: { tenant: String(tenant) } });
    }
    if (this.#isWorkflow) await this.#startWorkflow(item, isBulk);
  }

  /** A burst comes through the event topic. Awaiting the client would move the clock, so a lost call shows as unfinished. */
  async #startWorkflow(input: number, isBulk: boolean): Promise<void> {
    const id = String(input);
    const publish = (event: object): Promise<unknown> =>
      this.#fleet.publish(this.#build.workflowEvents(WORKFLOW_NAME).name, { v: 1, id, ...event }, { key: id });
    if (isBulk) await publish({ kind: 'start', input });
    else void this.#client?.start(WORKFLOW_NAME, { id, input });
    if (this.#cell.setUp !== 'flow-signal') return;
    this.#fleet.clock.setTimer(seconds(2), () => {
      if (isBulk) void publish({ kind: 'signal', eventId: id, name: 'go', payload: 1 });
      else void this.#client?.signal(WORKFLOW_NAME, id, 'go', 1, { requireRunning: false });
    });
  }

  async #causeTrouble(): Promise<void> {
    const fleet = this.#fleet;
    const { burst = 0, pausesNeighbour = false, workerEvent } = this.#trouble;
    for (let sent = 0; sent < burst / (this.#isWorkflow ? 2 : 1); sent++) await this.#send(true);
    if (pausesNeighbour) for (const { runtime } of fleet.workers) runtime.subscription('n', INPUT_TOPIC).pause();
    await fleet.advanceBy(seconds(30));
    if (workerEvent === 'restart') await fleet.restart();
    if (workerEvent !== 'crash') return;
    fleet.worker(1).crash();
    await fleet.advanceBy(CRASH_DOWNTIME_MS);
    await fleet.worker(1).restart();
  }

  async #catchUp(): Promise<void> {
    do {
      await this.#fleet.advanceBy(minutes(2));
      if (!this.#isWorkflow) {
        for (const { payload } of this.#fleet.deadLetters(INPUT_TOPIC)) this.#items[Number(payload)]!.isDead = true;
      }
    } while (this.#items.some(isOpen) && this.#nowMs < this.#arrivalsMs + MAX_CATCH_UP_MS);
  }

  #summarize(): Measurement {
    const items = this.#items;
    const { isPermanent = false, isTotal = false, endMs = 0 } = this.#trouble;
    const isAffected = (item: Item): boolean =>
      this.#trouble.faultOf?.({ ...item, calls: 0 }, this.#dice) !== undefined;
    const heldKeys = new Set(items.filter(({ isTroubled }) => isTroubled).map(({ key }) => key));
    const isBehindTroubled = ({ key }: Item): boolean => this.#cell.setUp.includes('ordered') && heldKeys.has(key);
    // Only the first call counts. A build that repeats batches more often would otherwise exclude its slowest items.
    const isHealthy = (item: Item): boolean => isTotal || !(item.isBulk || isBehindTroubled(item) || isAffected(item));
    const doneMsOf = ({ doneMs }: Item): number => doneMs ?? this.#nowMs;
    const waitsMs = items
      .filter((item) => isHealthy(item) && !item.isDead)
      .map((item) => doneMsOf(item) - Math.max(item.sentMs, isTotal ? endMs : 0))
      .toSorted((a, b) => a - b);
    const waitAt = (rank: number): number => Math.round((waitsMs[Math.ceil(rank * waitsMs.length) - 1] ?? 0) / 1_000);
    const valid = items.filter((item) => !(isPermanent && isAffected(item)));
    return {
      healthy: waitsMs.length,
      p50: waitAt(0.5),
      p99: waitAt(0.99),
      max: waitAt(1),
      validDeadLetters: valid.filter(({ isDead }) => isDead).length,
      duplicates: items.filter(({ effects }) => effects > 1).length,
      unfinished: valid.filter(isOpen).length,
      validOverAnHour: valid.filter((item) => item.isDead || doneMsOf(item) - item.sentMs > minutes(60)).length,
    };
  }
}

function isOpen({ effects, isDead }: Item): boolean {
  return effects === 0 && !isDead;
}
