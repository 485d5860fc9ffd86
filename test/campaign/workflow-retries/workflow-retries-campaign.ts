// `workflow-retries`: a client drives a generated workflow to completion while its steps fail and its workers crash.
import { deepStrictEqual, ok } from 'node:assert';
import { Runtime, consoleLogger, days, hours, minutes, poison, seconds } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import {
  WorkflowClient,
  Workflows,
  defineWorkflow,
  memoryWorkflowStore,
  workflowContract,
  type ExtendedFlow,
  type ExtendedHandle,
} from 'pulsework/workflow';
import { z } from 'zod';
import { FAULTS } from '../../../src/testing/faults/faulty-transport.js';
import { scattered } from '../../support/seeded.js';
import type { Campaign } from '../campaign.js';
import { Worker, type WorkerPlace } from '../workflow-crashes/worker.js';
import { isAccepted } from '../refused-retries.js';

const logger = consoleLogger({ level: 'silent' });
const updates = { add: { input: z.number(), result: z.number() } };
const contract = workflowContract({ name: 'main', version: 1, input: z.number(), updates });

type Handle = ExtendedHandle<typeof contract>;

interface Task {
  readonly label: string;
  readonly isUndoable: boolean;
  /** The task fails for the idempotency key with this index. */
  readonly failsAt: number;
  readonly keys: string[];
  /** The keys whose effect exists. */
  readonly applied: Set<string>;
}

export const workflowRetriesCampaign: Campaign = {
  name: 'workflow-retries',
  says: 'updates, retries and forks generated workflows while workers crash; each step and update must take effect once',
  defaultRuns: 2_000,
  run(seed) {
    const clock = new FakeClock();
    const place = { clock, broker: new EmbeddedBroker({ clock }), store: memoryWorkflowStore() };
    return runRetries(seed, place, (ms) => clock.advanceBy(ms));
  },
};

/** All workers and the client share `place.store`. @returns the violations */
export async function runRetries(
  seed: number,
  place: Pick<WorkerPlace, 'clock' | 'broker' | 'store'>,
  advanceBy: (ms: number) => Promise<void>,
): Promise<string[]> {
  const random = scattered(seed);
  const below = (limit: number): number => Math.floor(random() * limit);
  const some = <T>(create: (index: number) => T): T[] => Array.from({ length: 1 + below(3) }, (_, i) => create(i));
  const lanes = some((lane) =>
    some((at): Task => ({
      label: `${lane}.${at}`,
      isUndoable: below(2) === 0,
      failsAt: below(4),
      keys: [],
      applied: new Set(),
    })),
  );
  const sharesNames = seed % 2 === 0;
  const definitions = [definitionOf(lanes, sharesNames)];
  let faults = 4;
  new Worker({
    ...place,
    restartMs: () => seconds(2),
    faultsOfNext: () =>
      faults-- > 0
        ? [{ do: 'fault', process: 0, at: 1 + below(50), fault: FAULTS[below(FAULTS.length)] ?? 'throws' }]
        : [],
    async serve(transport, store) {
      const runtime = await Runtime.start({ transport, handlers: [], logger, random });
      await Workflows.start({ runtime, store, definitions, scanIntervalMs: minutes(1) });
    },
  }).start();
  const state = { isDone: false };
  const driven = Runtime.start({ transport: embedded({ broker: place.broker }), handlers: [], logger, random })
    .then((runtime) => WorkflowClient.connect({ runtime, store: place.store, contracts: [contract] }))
    .then((client) => drive(client, lanes, sharesNames, random))
    .then(
      () => [],
      (error: unknown) => [String(error)],
    )
    .finally(() => (state.isDone = true));
  while (!state.isDone) await advanceBy(seconds(1));
  return driven;
}

/** If all steps have the same name, a result that reaches the wrong branch shows in the workflow's result. */
function definitionOf(lanes: readonly Task[][], sharesNames: boolean) {
  const runLane = async (flow: ExtendedFlow, tasks: readonly Task[]): Promise<string[]> => {
    const labels: string[] = [];
    for (const task of tasks) {
      const compensate = task.isUndoable ? ({ key }: { key: string }) => task.applied.delete(key) : undefined;
      labels.push(
        (
          await flow.step(sharesNames ? 'task' : task.label, ({ idempotencyKey }) => perform(task, idempotencyKey), {
            compensate,
          })
        ).label,
      );
    }
    return labels;
  };
  return defineWorkflow({
    ...contract,
    async run(flow, initial) {
      let total = initial;
      flow.onUpdate('add', async (amount) => (total += await flow.step('price', () => amount)));
      await flow.condition('added', () => total > initial);
      if (flow.run === 1) return flow.continueAsNew(total);
      const go = await flow.signal('go', { timeoutMs: days(1) });
      const labels = await flow.all(lanes.map((tasks) => runLane(flow, tasks)));
      flow.setAttributes({ stage: 'done' });
      return { total, go, labels };
    },
  });
}

function perform({ label, keys, failsAt, applied }: Task, key: string) {
  if (!keys.includes(key)) keys.push(key);
  if (keys[failsAt] === key) return poison(`task ${label} failed`);
  applied.add(key);
  return { label, key };
}

/** A fork is also refused if a crash has left a step in doubt. @returns undefined if the retry is refused too */
async function rerun(client: WorkflowClient, failed: Handle, triesFork: boolean): Promise<Handle | undefined> {
  const id = `${failed.id}+`;
  if (triesFork && (await isAccepted(failed.fork({ id, keepFinished: true })))) {
    await failed.delete();
    return client.handle(contract, id);
  }
  return (await isAccepted(failed.retry({ keepFinished: true }))) ? failed : undefined;
}

async function drive(
  client: WorkflowClient,
  lanes: readonly Task[][],
  sharesNames: boolean,
  random: () => number,
): Promise<void> {
  const patient = { timeoutMs: hours(1) };
  let handle = await client.signalWithStart(contract, { id: 'A', input: 0, signal: 'go', payload: 7 });
  deepStrictEqual([await handle.update('add', 1, patient), await handle.update('add', 2, patient)], [1, 3]);
  for (let left = lanes.flat().length; left > 0; left--) {
    if (await handle.result(patient).catch(() => false)) break;
    const next = await rerun(client, handle, random() >= 0.7);
    if (next === undefined) {
      ok(sharesNames, 'keepFinished was refused, although each step has its own name');
      deepStrictEqual(
        lanes.flat().filter(({ applied }) => applied.size > 1),
        [],
      );
      return;
    }
    handle = next;
  }
  const labels = lanes.map((tasks) => tasks.map(({ label }) => label));
  deepStrictEqual(await handle.result(patient), { total: 3, go: 7, labels });
  deepStrictEqual(
    lanes.flat().filter(({ applied }) => applied.size !== 1),
    [],
  );
  deepStrictEqual(
    (await client.list({ order: 'newest' })).map(({ attributes }) => attributes),
    [{ stage: 'done' }],
  );
}
