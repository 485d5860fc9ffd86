// Operators cancel, replace, pause, terminate and retry sagas at any second, around an outage or a crash, and while
// remote services reply late or crash.
import { PulseworkError, minutes, seconds } from 'pulsework';
import { testFleet, type TestFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type WorkflowClient } from 'pulsework/workflow';
import { sleep } from '../../../src/core/base/async/waits.js';
import { hasEnded, readRunOrigin } from '../../../src/core/formats/workflow-journal.js';
import { workflowTimeline } from '../../../src/workflow/client/timeline.js';
import { seeded } from '../../support/seeded.js';
import { storeWith } from '../../support/workflow/store-with.js';
import type { Campaign } from '../campaign.js';
import { judgeCharge, type ObservedRun, type Verdict } from './audit.js';
import { Provider } from './provider.js';
import { Repairs, repairCounts } from './repairs.js';
import { MAX_ATTEMPTS, ROUTES, orderContract, sagaRelease, type Order } from './sagas.js';
import { ABSENCE_SECONDS, unreliableService } from './unreliable-service.js';

export const FAULTS = ['none', 'database', 'broker', 'crash', 'type pause'] as const;
const ACTIONS = ['cancel', 'replace', 'pause', 'unpause', 'terminate', 'terminate children', 'retry'] as const;
const ORDERS = 30;
const LAST_SECOND = 110;
const PAUSES_BEFORE_BULK_RETRIES_MS = [seconds(45), seconds(70)];

type Action = (typeof ACTIONS)[number];
type Below = (limit: number) => number;

const LIKELY_AFTER: Readonly<Record<Action, readonly Action[]>> = {
  cancel: ['retry', 'terminate'],
  replace: ['cancel', 'replace', 'terminate'],
  pause: ['cancel', 'replace', 'terminate', 'unpause'],
  unpause: ['cancel', 'replace', 'pause', 'terminate', 'terminate children'],
  terminate: ['retry', 'retry', 'terminate children'],
  'terminate children': ['retry'],
  retry: ['cancel', 'cancel', 'replace', 'terminate'],
};

interface Script {
  readonly id: string;
  readonly order: Order;
  readonly actions: readonly { readonly second: number; readonly action: Action }[];
}

interface Operator {
  readonly client: WorkflowClient;
  readonly repairs: Repairs;
}

export const verdictCounts: Partial<Record<Verdict, number>> = {};

function generateScript(index: number, below: Below): Script {
  const lost = (): number => [0, 0, 1, 1, 2, MAX_ATTEMPTS][below(6)]!;
  const order = {
    route: ROUTES[index % ROUTES.length]!,
    isParallel: below(2) === 0,
    isScoped: below(3) === 0,
    start: 0,
    lostAnswers: { deposit: lost(), balance: lost() },
    failsOnce: below(3) === 0,
    cleanupFailsOnce: below(3) === 0,
  };
  const actions: Script['actions'][number][] = [];
  for (
    let left = 1 + below(6), second = below(order.isParallel ? 10 : 20);
    left > 0;
    left--, second += below(3) === 0 ? below(2) : below(15)
  ) {
    const likely = LIKELY_AFTER[actions.at(-1)?.action ?? 'unpause'];
    const choices = below(4) === 0 ? ACTIONS : likely;
    const endsChild = order.route === 'child' && actions.length === 0 && below(2) === 0;
    actions.push({ second, action: endsChild ? 'terminate children' : choices[below(choices.length)]! });
  }
  return { id: `order-${index}`, order, actions };
}

/** The operator does not look first, so the state of the run or the outage may reject a call. */
async function act({ client, repairs }: Operator, { id, order }: Script, action: Action, start: number): Promise<void> {
  try {
    if (action === 'replace') await client.start('order', { id, input: { ...order, start }, ifRunning: 'replace' });
    else if (action === 'retry') await repairs.retry(client, id);
    else if (action === 'terminate children') await repairs.terminateWithChildren(client, id);
    else if (action === 'unpause') await client.unpause('order', id).then(() => client.resume('order', id));
    else await client[action]('order', id);
  } catch (error) {
    if (!(error instanceof PulseworkError) || !/^(ILLEGAL_STATE|STORE_)/.test(error.code)) throw error;
  }
}

/** @returns the function that ends the fault */
function beginFault(fleet: TestFleet, fault: (typeof FAULTS)[number]): () => unknown {
  if (fault === 'database') return fleet.isolateDatabase();
  if (fault === 'broker') return fleet.isolateBroker();
  if (fault === 'none') return () => undefined;
  if (fault === 'type pause') {
    const paused = fleet.workflows.pauseType('order');
    return () => paused.then(() => fleet.workflows.resumeType('order'));
  }
  for (const worker of fleet.workers) worker.crash();
  return () => Promise.all(fleet.workers.map((worker) => worker.restart()));
}

/** A start fails during a broker outage, and the next call repeats it. */
async function restartIfDown(service: TestFleet['workers'][number]): Promise<void> {
  try {
    if (!service.isRunning) await service.restart();
  } catch (error) {
    if (!String(error).includes('simulated broker outage')) throw error;
  }
}

/** Keeps each history that a retry or a replacement deletes. */
function observeRuns() {
  const inner = memoryWorkflowStore();
  const runs: ObservedRun[] = [];
  const store = storeWith(inner, {
    async restore(next) {
      const [earlier, isStored] = await Promise.all([inner.read(next.record), inner.restore(next)]);
      if (isStored && earlier) {
        runs.push({
          ...earlier,
          isRetried: readRunOrigin(next.journal)?.turns?.some(({ commands }) => commands.length > 0) === true,
        });
      }
      return isStored;
    },
  });
  async function readAll(): Promise<readonly ObservedRun[]> {
    for (const name of ['order', 'pay']) {
      for (const key of await inner.list({ name, limit: 1_000 })) {
        runs.push({ ...(await inner.read(key))!, isRetried: false });
      }
    }
    return runs;
  }
  return { store, readAll };
}

async function play(
  fleet: TestFleet,
  { provider, repairs }: { readonly provider: Provider; readonly repairs: Repairs },
  scripts: readonly Script[],
  seed: number,
  below: Below,
): Promise<void> {
  await fleet.startService(unreliableService(provider, 'late service'));
  const crashing = await fleet.startService(unreliableService(provider, 'crashing service'));
  const client = await fleet.connectClient([defineWorkflow({ ...orderContract, run: async () => undefined })]);
  await Promise.all(scripts.map(({ id, order }) => client.start('order', { id, input: order })));
  const calls = [repairs.retryAllRepeatedly(fleet, PAUSES_BEFORE_BULK_RETRIES_MS)];
  const at = (second: number, call: () => unknown): void =>
    void calls.push(
      sleep(fleet.clock, seconds(second) + 500 * below(2)).then(async () => {
        await call();
      }),
    );
  for (const script of scripts) {
    for (const [index, { second, action }] of script.actions.entries()) {
      at(second, () => act({ client, repairs }, script, action, index + 1));
    }
  }
  const faultSecond = below(30);
  const faultMs = seconds(2 + below(40));
  at(faultSecond, () => sleep(fleet.clock, faultMs).then(beginFault(fleet, FAULTS[seed % FAULTS.length]!)));
  for (const script of scripts.filter(({ actions }) => actions.some(({ action }) => action === 'pause'))) {
    at(LAST_SECOND, () => act({ client, repairs }, script, 'unpause', 0));
  }
  for (let restart = 1; restart <= ORDERS / ROUTES.length + 3; restart++) {
    at(restart * ABSENCE_SECONDS, () => restartIfDown(crashing));
  }
  await fleet.run(Promise.all(calls));
  // The provider answers in the end, so a stuck run must settle its charges once it is resumed.
  for (let round = 0; round < 5; round++) {
    await fleet.advanceBy(minutes(1));
    // A resumed order may send its first request only now, which crashes the service.
    await restartIfDown(crashing);
    for (const { name, id } of await fleet.workflows.list({ status: 'stuck' })) await fleet.workflows.resume(name, id);
  }
  await fleet.advanceBy(minutes(1));
}

function describeOrder(script: Script, runs: readonly ObservedRun[]): string {
  const own = runs.filter(({ record }) => (record.parent ?? record).id === script.id);
  return [
    JSON.stringify(script),
    ...own.map((run) => workflowTimeline({ format: 'pulsework-workflow-history', v: 1, ...run })),
  ].join('\n');
}

export const stoppedSagasCampaign: Campaign = {
  name: 'stopped-sagas',
  says: 'cancels, replaces, pauses, terminates and retries sagas around outages; every charge is kept, refunded or named by its run, and no bulk retry revives a cancelled order',
  defaultRuns: 200,
  async run(seed) {
    const random = seeded(seed);
    const below: Below = (limit) => Math.floor(random() * limit);
    const scripts = Array.from({ length: ORDERS }, (_, index) => generateScript(index, below));
    const provider = new Provider();
    const { store, readAll } = observeRuns();
    const repairs = new Repairs(store);
    const fleet = await testFleet(sagaRelease(provider), { workflowStore: repairs.store, workers: 2 });
    const playing = play(fleet, { provider, repairs }, scripts, seed, below).then(readAll);
    await Promise.allSettled([playing]);
    await fleet.close();
    const runs = await playing;
    const violations = scripts.flatMap((script) => {
      const problems = runs
        .filter(({ record }) => (record.parent ?? record).id === script.id && !hasEnded(record.status))
        .map(({ record }) => `${record.id} is ${record.status}`);
      for (const charge of [...provider.charges.values()].filter(({ order }) => order === script.id)) {
        const verdict = judgeCharge(charge, runs);
        verdictCounts[verdict] = (verdictCounts[verdict] ?? 0) + 1;
        if (verdict === 'lost' || verdict === 'kept but refunded') {
          problems.push(`the ${charge.step} ${charge.key} is ${verdict}`);
        }
      }
      return problems.length === 0 ? [] : `${problems.join(', ')}: ${describeOrder(script, runs)}`;
    });
    return [...violations, ...repairs.problems];
  },
  summary: () =>
    `charges: ${Object.entries(verdictCounts)
      .map(([verdict, count]) => `${count} ${verdict}`)
      .join(
        ', ',
      )}; ${repairCounts.bulkRetries} bulk retries, ${repairCounts.leftOut} times a cancelled order left out, ${repairCounts.terminatedChildren} children terminated`,
};
