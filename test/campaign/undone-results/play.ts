// Plays a program: the generated actions, and then the repairs that the manual gives, until the order completes.
import type { WorkflowClient, WorkflowStore, Workflows } from 'pulsework/workflow';
import { hasEnded } from '../../../src/core/formats/workflow-journal.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { Ledger } from './ledger.js';
import { LONG_PAUSE_MS, type Action, type Program } from './program.js';
import { codeOf, defineProgram, type Build, type Deployment } from './workflows.js';
import { World, type Database, type Process } from './world.js';

export const BLOCKED_ON = 'blocked on the undone ';
const UNDONE_BLOCK = /"(\w+)", which an earlier run has compensated/;
const REPAIR_ROUNDS = 4;
const WORKER_OPTIONS = { leaseMs: 10_000, scanIntervalMs: 10_000, determinismGuard: 'off' } as const;

export interface Fleet {
  readonly client: Build;
  readonly workers: readonly Build[];
  /** Replaces the workers, this long after the first retry or fork. */
  readonly next?: { readonly afterMs: number; readonly workers: readonly Build[] } | undefined;
  /** Queries the ended runs at the end. */
  readonly reader?: Build | undefined;
  readonly onStepExhausted?: Deployment['onStepExhausted'];
}

export interface Outcome {
  readonly events: readonly string[];
  readonly violations: readonly string[];
  readonly hasGoneOnWithRefund: boolean;
  /** The number of events before each retry of a child, which its worker plans. */
  readonly childRetries: readonly number[];
}

export async function play(program: Program, fleet: Fleet, database: Database): Promise<Outcome> {
  const ledger = new Ledger();
  const childRetries: number[] = [];
  const observe = (store: WorkflowStore): WorkflowStore =>
    storeWith(store, {
      restore(next) {
        if (next.record.name === 'part') childRetries.push(ledger.events.length);
        return store.restore(next);
      },
    });
  const world = new World({ ...database, newStore: () => observe(database.newStore()) });
  try {
    await new Operator(program, fleet, world, ledger).play();
    const { events, violations, hasGoneOnWithRefund } = ledger;
    return { events, violations, hasGoneOnWithRefund, childRetries };
  } finally {
    await world.close();
  }
}

class Operator {
  readonly #program: Program;
  readonly #fleet: Fleet;
  readonly #world: World;
  readonly #ledger: Ledger;
  /** The order and its forks. The operator continues only the last, as the manual says. */
  readonly #ids = ['order-0'];
  #client!: WorkflowClient;
  #builds: readonly Build[];
  #next: Fleet['next'];
  #workers: readonly (Process & { readonly workflows: Workflows })[] = [];
  #isFixed = false;

  constructor(program: Program, fleet: Fleet, world: World, ledger: Ledger) {
    this.#ledger = ledger;
    this.#program = program;
    this.#fleet = fleet;
    this.#world = world;
    this.#builds = fleet.workers;
    this.#next = fleet.next;
  }

  get #id(): string {
    return this.#ids.at(-1)!;
  }

  async play(): Promise<void> {
    const { client: build, reader } = this.#fleet;
    const { runtime, store, pause } = await this.#world.startProcess(build);
    const contracts = defineProgram(this.#program.body, { build, isFixed: false, ledger: this.#ledger, pause });
    await this.#replaceWorkers();
    this.#client = await this.#world.run(build.WorkflowClient.connect({ runtime, store, contracts }));
    await this.#world.run(this.#client.start('order', { id: this.#id, input: null }));
    for (const action of this.#program.actions) {
      await this.#world.advanceBy(action.afterMs);
      if ((await this.#observe()) === 'completed') break;
      await this.#act(action.kind, action.from);
    }
    await this.#repair();
    if (reader !== undefined) await this.#queryEndedRuns(reader);
  }

  async #repair(): Promise<void> {
    for (let round = 0; round <= REPAIR_ROUNDS; round++) {
      await this.#world.advanceBy(LONG_PAUSE_MS);
      const status = await this.#observe();
      if (status === 'completed' || round === REPAIR_ROUNDS) return;
      // A run that still waits may have a blocked child.
      if (status !== 'failed' && status !== 'cancelled') await this.#act('terminate children');
      if (!this.#isFixed) await this.#act('fix');
      await this.#act('retry');
    }
  }

  async #observe(): Promise<string | undefined> {
    const record = await this.#world.run(this.#client.describe('order', this.#id));
    const blocked = await this.#world.run(this.#client.list({ status: 'blocked' }));
    const undone = blocked.flatMap(({ error }) => UNDONE_BLOCK.exec(error?.message ?? '')?.[1] ?? []);
    this.#ledger.events.push(`[${[record?.status, ...undone.map((step) => `${BLOCKED_ON}${step}`)].join(', ')}]`);
    if (record?.status === 'completed') this.#ledger.checkUse('the order completes', record.result as string[]);
    return record?.status;
  }

  /** The operator does not look first, so the state of the run may reject a call. */
  async #act(kind: Action['kind'], from?: string): Promise<void> {
    const { events } = this.#ledger;
    const step = kind.endsWith(' from') ? from : undefined;
    events.push(step === undefined ? kind.toUpperCase() : `${kind.toUpperCase()} ${step}`);
    if (kind === 'fix' || kind === 'crash') {
      this.#isFixed ||= kind === 'fix';
      return this.#replaceWorkers();
    }
    try {
      await this.#world.run(this.#send(kind, step));
    } catch (error) {
      if (!/^(ILLEGAL_STATE|WORKFLOW_NOT_FOUND)$/.test(codeOf(error) ?? '')) throw error;
      return void events.push(`${kind} is rejected`);
    }
    if (/^(retry|fork)/.test(kind)) await this.#changeRelease();
  }

  async #send(kind: Exclude<Action['kind'], 'fix' | 'crash'>, from: string | undefined): Promise<void> {
    const handle = this.#client.handle('order', this.#id);
    switch (kind) {
      case 'retry':
      case 'retry from':
        return handle.retry({ from });
      case 'fork':
      case 'fork from': {
        // An original that still runs may compensate the steps that its fork has copied.
        if (!hasEnded((await handle.describe())!.status)) return;
        const fork = await handle.fork({ id: `order-${this.#ids.length}`, from });
        return void this.#ids.push(fork.id);
      }
      case 'signal':
        return handle.signal('go', undefined, { requireRunning: false });
      case 'cancel':
        return handle.cancel();
      case 'terminate':
      case 'terminate children':
        return handle.terminate({ children: kind === 'terminate children' });
    }
  }

  async #changeRelease(): Promise<void> {
    const next = this.#next;
    if (next === undefined) return;
    this.#next = undefined;
    await this.#world.advanceBy(next.afterMs);
    this.#ledger.events.push('DEPLOY');
    this.#builds = next.workers;
    await this.#replaceWorkers();
  }

  async #replaceWorkers(): Promise<void> {
    for (const worker of this.#workers) worker.crash();
    const workers = [];
    for (const build of this.#builds) {
      const process = await this.#world.startProcess(build);
      const { runtime, store, pause } = process;
      const { onStepExhausted } = this.#fleet;
      const deployment = { build, isFixed: this.#isFixed, ledger: this.#ledger, pause, onStepExhausted };
      const definitions = defineProgram(this.#program.body, deployment);
      const workflows = await this.#world.run(
        build.Workflows.start({ runtime, store, definitions, ...WORKER_OPTIONS }),
      );
      workers.push({ ...process, workflows });
    }
    this.#workers = workers;
  }

  /** Only the last run is sure to have run the code that is deployed now. */
  async #queryEndedRuns(reader: Build): Promise<void> {
    const record = await this.#world.run(this.#client.describe('order', this.#id));
    if (!hasEnded(record!.status)) return;
    this.#builds = [reader];
    await this.#replaceWorkers();
    const query = this.#workers[0]!.workflows.query('order', this.#id, 'id');
    this.#ledger.events.push(`query: ${String(await this.#world.run(query).catch(() => 'no answer'))}`);
  }
}
