// Runs a control program in virtual time, and then retries or forks it. With faults, several workers crash, stall and
// lose calls meanwhile.
import { Runtime, days, seconds } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import {
  Workflows,
  WorkflowClient,
  memoryWorkflowStore,
  type WorkflowRecord,
  type WorkflowStore,
} from 'pulsework/workflow';
import type { Clock } from '../../../src/ports/clock.js';
import type { Transport } from '../../../src/ports/transport.js';
import { FAULTS } from '../../../src/testing/faults/faulty-transport.js';
import { scattered } from '../../support/seeded.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { Worker, type FaultStep, type WorkerPlace } from '../workflow-crashes/worker.js';
import { isAccepted } from '../refused-retries.js';
import { ignoreRefusalAfterTimeout } from '../refused-cancellations.js';
import { generateControl, type ControlCall, type ControlProgram } from './control-program.js';
import { ControlLedger, ControlState, controlWorkflows } from './control-workflows.js';

export interface ControlOutcome {
  readonly record: WorkflowRecord | undefined;
  /** From a replay of the history. Undefined if that fails. */
  readonly state: ControlState | undefined;
  readonly timeline: string;
  readonly children: readonly WorkflowRecord[];
  readonly ledger: ControlLedger;
}

export interface ControlReport {
  readonly program: ControlProgram;
  readonly hasFaults: boolean;
  /** The fields of all warnings, as JSON. */
  readonly warnings: string;
  readonly first: ControlOutcome;
  readonly retried?: ControlOutcome;
  readonly forked?: ControlOutcome;
}

const INPUT: ControlState = { round: 1, done: [], items: [], watched: [], problems: [] };
const NAMES = ['main', 'child', 'digest', 'job'];
const ignore = (): void => undefined;

export function runControl(seed: number, { hasFaults }: { readonly hasFaults: boolean }): Promise<ControlReport> {
  return new ControlWorld(seed, hasFaults).run();
}

class ControlWorld implements WorkerPlace {
  readonly clock = new FakeClock();
  readonly broker = new EmbeddedBroker({ clock: this.clock });
  readonly store: WorkflowStore = storeWith(memoryWorkflowStore(), { close: async () => undefined });
  readonly #program: ControlProgram;
  readonly #hasFaults: boolean;
  readonly #random: () => number;
  readonly #ledger = new ControlLedger();
  #warnings = '';
  #processes = 0;

  constructor(seed: number, hasFaults: boolean) {
    this.#program = generateControl(seed, hasFaults);
    this.#hasFaults = hasFaults;
    this.#random = scattered(seed);
  }

  async run(): Promise<ControlReport> {
    const { clock, store } = this;
    const runtime = await this.#settled(this.#runtime(embedded({ broker: this.broker })));
    const definitions = controlWorkflows(this.#program, this.#ledger, clock);
    const worker = () =>
      this.#settled(Workflows.start({ runtime, store, definitions, leaseMs: days(1), scanIntervalMs: days(1) }));
    try {
      const client = await (this.#hasFaults
        ? this.#settled(WorkflowClient.connect({ runtime, store, contracts: definitions }))
        : worker());
      if (this.#hasFaults) this.#startWorkers();
      await this.#settled(client.start('main', { id: 'A', input: INPUT }));
      for (const call of this.#program.calls) clock.setTimer(call.atMs, () => void send(client, call));
      await clock.advanceBy(seconds(11));
      await this.#untilIdle();
      const reader = this.#hasFaults ? await worker() : client;
      const first = await this.#outcome(reader, 'A');
      const report = { program: this.#program, hasFaults: this.#hasFaults, warnings: this.#warnings, first };
      this.#ledger.isOutage = false;
      if (first.record?.status === 'completed') {
        const fork = this.#settled(reader.fork('main', 'A', { id: 'B', from: 'final' }));
        // A fault or a scope's timeout can leave work in doubt at the cut, and a fork then refuses to repeat it.
        const mayBeInDoubt = this.#hasFaults || /scope "[^"]+" +timed out/.test(first.timeline);
        if (mayBeInDoubt && !(await isAccepted(fork))) return report;
        await fork;
        return { ...report, forked: await this.#outcome(reader, 'B') };
      }
      if (first.record?.endedMs === undefined) return report;
      const retry = isAccepted(reader.retry('main', 'A', { keepFinished: true }));
      await clock.advanceBy(seconds(11));
      if (!(await retry)) return report;
      return { ...report, retried: await this.#outcome(reader, 'A') };
    } finally {
      await Promise.all([runtime.close(), clock.advanceBy(seconds(60))]);
    }
  }

  faultsOfNext(): readonly FaultStep[] {
    const process = this.#processes++;
    const fault = (): FaultStep => ({
      do: 'fault',
      process,
      at: 1 + this.#below(120),
      fault: FAULTS[this.#below(FAULTS.length)]!,
    });
    return process < 6 ? [fault(), fault()] : [];
  }

  restartMs(): number {
    return 100 + this.#below(seconds(5));
  }

  async serve(transport: Transport, store: WorkflowStore, clock: Clock): Promise<void> {
    const definitions = controlWorkflows(this.#program, this.#ledger, clock);
    await Workflows.start({ runtime: await this.#runtime(transport), store, definitions, leaseMs: seconds(6) });
  }

  #startWorkers(): void {
    for (let count = 1 + this.#below(2); count > 0; count--) {
      const worker = new Worker(this);
      worker.start();
      const fault = (['kill', 'cut', 'freeze'] as const)[this.#below(3)]!;
      this.clock.setTimer(this.#below(seconds(6)), () => worker[fault](this.#below(seconds(20))));
    }
  }

  #runtime(transport: Transport): Promise<Runtime> {
    const warn = (_message: string, fields?: unknown): void => void (this.#warnings += JSON.stringify(fields));
    const logger = { debug: ignore, info: ignore, warn, error: ignore };
    return Runtime.start({ transport, handlers: [], logger, random: this.#random });
  }

  /** A crashed worker may still hold outgoing messages, so the store must stay idle for longer than their lease. */
  async #untilIdle(): Promise<void> {
    let idleChecks = 0;
    for (let checks = 0; checks < 120 && idleChecks < (this.#hasFaults ? 8 : 1); checks++) {
      await this.clock.advanceBy(seconds(10));
      idleChecks = (await this.store.count(NAMES)).some(({ status }) => status === 'running') ? 0 : idleChecks + 1;
    }
  }

  async #outcome(client: WorkflowClient, id: string): Promise<ControlOutcome> {
    await this.#untilIdle();
    const state = await this.#settled(client.query('main', id, 'state').catch(ignore));
    return {
      record: await client.describe('main', id),
      state: ControlState.safeParse(state).data,
      timeline: await client.handle('main', id).timeline(),
      children: await client.list({ name: 'child', limit: 1_000 }),
      ledger: structuredClone(this.#ledger),
    };
  }

  async #settled<T>(work: Promise<T>): Promise<T> {
    return (await Promise.all([work, this.clock.advanceBy(0)]))[0];
  }

  #below(limit: number): number {
    return Math.floor(this.#random() * limit);
  }
}

function send(client: WorkflowClient, { call, id: eventId }: ControlCall): Promise<unknown> {
  switch (call) {
    case 'item':
      return client.signal('main', 'A', 'item', eventId, { eventId, requireRunning: false });
    case 'cancel':
      return client.cancel('main', 'A').catch(ignoreRefusalAfterTimeout);
    case 'digest':
      return client.signalWithStart('digest', { id: 'ann', input: '', signal: 'add', payload: eventId, eventId });
    case 'job':
      return client.start('job', { id: 'nightly', input: eventId, eventId });
  }
}
