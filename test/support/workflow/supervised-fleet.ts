// Three workers in virtual time that a supervisor restarts, with workflow code that can kill them.
import { seconds, type Plugin, type WorkflowCodec, type WorkflowStatusReport } from 'pulsework';
import { testFleet, type FleetProcess } from 'pulsework/testing';
import { memoryWorkflowStore, type WorkflowStore, type WorkflowWrite, type WorkflowsOptions } from 'pulsework/workflow';
import { onTestFinished } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import { storeWith } from './store-with.js';

const RESTART_INTERVAL_MS = seconds(2);

export interface SupervisedProcess extends FleetProcess {
  /** Stands for an endless loop: kills the worker, until `fix` is called. */
  readonly loop: () => Promise<void>;
}

export type DefinitionsOf = (process: SupervisedProcess) => WorkflowsOptions['definitions'];

type LeaseCall = 'acquire' | 'renew' | 'write';

interface Setting {
  /** How long the answer to each call of a lease takes. @default 2 ms */
  readonly latencyMs?: (call: LeaseCall) => number;
  readonly workflowCodec?: WorkflowCodec;
}

export async function supervisedFleet(
  definitionsOf: DefinitionsOf,
  { latencyMs = () => 2, workflowCodec }: Setting = {},
) {
  /** The times at which `loop` has killed a worker. */
  const deathsMs: number[] = [];
  const writes: WorkflowWrite[] = [];
  const reports: WorkflowStatusReport[] = [];
  const reporter: Plugin = { name: 'reporter', onWorkflowStatus: (report) => void reports.push(report) };
  const memory = memoryWorkflowStore();
  let isFixed = false;
  let delay: (name: LeaseCall) => Promise<void> = () => Promise.resolve();
  const answerLate = async <T>(name: LeaseCall, call: Promise<T>): Promise<T> => {
    const answer = await call;
    await delay(name);
    return answer;
  };
  const store: WorkflowStore = storeWith(memory, {
    // The CLI rejects a store that only one process can reach.
    name: 'shared',
    acquire: (...args) => answerLate('acquire', memory.acquire(...args)),
    renew: (...args) => answerLate('renew', memory.renew(...args)),
    write: (key, write) => {
      if (!key.name.includes('/')) writes.push(write);
      return answerLate('write', memory.write(key, write));
    },
  });
  const releaseOf = (ownDefinitionsOf: DefinitionsOf) => (process: FleetProcess) => {
    let isDead = false;
    const loop = async (): Promise<void> => {
      if (isFixed) return;
      if (!isDead) deathsMs.push(process.clock.now());
      isDead = true;
      await process.crash();
    };
    const definitions = ownDefinitionsOf({ ...process, loop });
    return { status: false, plugins: [reporter], workflowCodec, workflows: { store, definitions } };
  };
  const release = releaseOf(definitionsOf);
  const fleet = await testFleet(release, { workflowStore: store });
  onTestFinished(() => fleet.close());
  const never = (): Promise<never> => new Promise(() => undefined);
  const contracts = definitionsOf({ name: 'client', clock: fleet.clock, sleep: never, crash: never, loop: never });
  const api = await fleet.connectClient(contracts);
  delay = (name) => sleep(fleet.clock, latencyMs(name));

  /** Lets time pass, and restarts the workers that are down. Ends early once `isDone` is true. */
  const supervise = async (ms: number, isDone: () => boolean = () => false): Promise<void> => {
    const endMs = fleet.clock.now() + ms;
    while (fleet.clock.now() < endMs && !isDone()) {
      await fleet.advanceBy(RESTART_INTERVAL_MS);
      // A worker can die during its start.
      for (const worker of fleet.workers) if (!worker.isRunning) await worker.restart().catch(() => undefined);
    }
  };
  return {
    fleet,
    api,
    memory,
    store,
    contracts,
    release,
    releaseOf,
    deathsMs,
    writes,
    reports,
    supervise,
    fix: (): void => void (isFixed = true),
    /** @throws if no workflow is blocked within five minutes */
    superviseUntilBlocked: async (): Promise<void> => {
      const isBlocked = (): boolean => reports.some(({ status }) => status === 'blocked');
      await supervise(seconds(300), isBlocked);
      if (!isBlocked()) throw new Error(`no workflow was blocked, after ${deathsMs.length} deaths`);
    },
  };
}
