// Cancellations that went to the topic during a store outage go first, although the workers recover at different times.
import { consoleLogger, seconds } from 'pulsework';
import { EmbeddedBroker, embedded, memoryMetadataStore } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { FakeClock } from 'pulsework/testing';
import { memoryWorkflowStore, type WorkflowStore, type WorkflowsOptions } from 'pulsework/workflow';
import { beforeEach, expect, it, onTestFinished } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import { WORKFLOW_STORE_METHODS } from '../../../src/ports/workflow/workflow-store.js';
import { define, withOutage } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { publishingClient } from '../../support/workflow/published-calls.js';

let clock: FakeClock;
let broker: EmbeddedBroker;
let store: WorkflowStore;
let charged: string[];

beforeEach(() => {
  clock = new FakeClock();
  broker = new EmbeddedBroker({ clock, transactions: { store: memoryMetadataStore() } });
  store = memoryWorkflowStore();
  charged = [];
});

const idsUpTo = (count: number) => Array.from({ length: count }, (_, index) => String(index));
const cancelledRuns = (name: string) => store.list({ name, status: 'cancelled', limit: 100 });

/** The input is the end of the free period, or 0 for a run that ends at once. */
const trial = define('trial', async (flow, dueMs) => {
  if (dueMs === 0) return;
  await flow.sleep('free period', new Date(Number(dueMs)));
  await flow.step('charge', () => void charged.push(flow.id));
});

async function settle<T>(work: Promise<T>): Promise<T> {
  let isSettled = false;
  void Promise.allSettled([work]).then(() => (isSettled = true));
  await clock.advanceUntil(() => isSettled, { stepMs: 5 });
  return work;
}

/** A process with its own link to the store, whose calls take 2 ms. */
async function startProcess(definitions: WorkflowsOptions['definitions'], only?: readonly string[]) {
  const link = withOutage(store);
  const delayed =
    (name: (typeof WORKFLOW_STORE_METHODS)[number]) =>
    async (...args: unknown[]): Promise<unknown> => {
      await sleep(clock, 2);
      return Reflect.apply(link.store[name], link.store, args);
    };
  const remoteStore = storeWith(store, Object.fromEntries(WORKFLOW_STORE_METHODS.map((name) => [name, delayed(name)])));
  const logger = consoleLogger({ level: 'silent' });
  const config = { only, logger, workflows: { store: remoteStore, definitions } };
  const { runtime, workflows } = await settle(startApplication(config, embedded({ broker })));
  onTestFinished(async () => {
    await settle(runtime.close());
  });
  return Object.assign(link, { workflows: workflows! });
}

type Process = Awaited<ReturnType<typeof startProcess>>;

async function startTwoWorkersAndClient(definitions: WorkflowsOptions['definitions']) {
  const early = await startProcess(definitions);
  const late = await startProcess(definitions);
  const client = await startProcess(definitions, []);
  return { early, late, client };
}

/** Each process notices the outage. */
async function cutOff(name: string, processes: readonly Process[]): Promise<void> {
  for (const each of processes) each.isDown = true;
  for (const { workflows } of processes) await settle(Promise.allSettled([workflows.describe(name, 'nobody')]));
}

/** Starts a run that ends at once every 250 ms. */
async function keepStarting({ workflows }: Process, name: string, durationMs: number): Promise<void> {
  for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 250) {
    workflows.start(name, { id: `new-${elapsedMs}`, input: 0 }).catch(() => undefined);
    await clock.advanceBy(250);
  }
}

it.each([
  { holder: 'a worker that is still cut off', hasTransaction: false },
  { holder: 'an open transaction', hasTransaction: true },
])('timers wait for cancellations that $holder withholds, after the topic was empty', async ({ hasTransaction }) => {
  const { early, late, client } = await startTwoWorkersAndClient([trial]);
  const ids = idsUpTo(20);
  const dueMs = clock.now() + seconds(36);
  await settle(client.workflows.start(trial, { id: 'kept', input: dueMs - seconds(28) }));
  for (const id of ids) await settle(client.workflows.start(trial, { id, input: dueMs }));
  await clock.advanceBy(seconds(1));
  await cutOff('trial', [early, late, client]);
  await clock.advanceBy(seconds(4));
  early.isDown = false;
  late.isDown = !hasTransaction;
  await clock.advanceBy(dueMs - 100 - clock.now());

  const transaction = hasTransaction ? await openTransactionOnTopic() : undefined;
  await settle(Promise.all(ids.map((id) => publishingClient(broker).cancel('trial', id))));
  expect(clock.now()).toBeLessThan(dueMs);
  await clock.advanceBy(seconds(15));
  late.isDown = false;
  client.isDown = false;
  if (transaction !== undefined) await settle(transaction.abort());
  await clock.advanceBy(seconds(120));

  expect(charged).toEqual(['kept']);
  expect(await cancelledRuns('trial')).toHaveLength(ids.length);
});

async function openTransactionOnTopic() {
  const transport = embedded({ broker });
  const publisher = await settle(transport.publisher('persistent://public/default/pulsework-workflow-trial'));
  const transaction = await settle(transport.newTransaction({ timeoutMs: seconds(60) }));
  const message = { payload: Buffer.from('{}'), key: 'other', properties: {} };
  await settle(publisher.publish(message, publisher.nextSequenceId(), { transaction }));
  return transaction;
}

it('a cancellation goes before the result of a last step, while new runs overtake its barrier', async () => {
  const undone: string[] = [];
  const order = define('order', async (flow, endMs) => {
    if (endMs === 0) return;
    const book = () => sleep(clock, Number(endMs) - clock.now());
    await flow.step('book', book, { compensate: () => void undone.push(flow.id) });
  });
  const { early, late, client } = await startTwoWorkersAndClient([order]);
  const ids = idsUpTo(16);
  const endMs = clock.now() + 4_500;
  for (const id of ids) await settle(early.workflows.start(order, { id, input: endMs }));
  await clock.advanceBy(seconds(1));
  await cutOff('order', [early, late, client]);

  await settle(Promise.all(ids.map((id) => publishingClient(broker).cancel('order', id))));
  await clock.advanceBy(seconds(2));
  early.isDown = false;
  client.isDown = false;
  await keepStarting(early, 'order', seconds(7));
  late.isDown = false;
  await clock.advanceBy(seconds(60));

  expect(undone.toSorted()).toEqual(ids.toSorted());
});

it('a new child does not run before the cancellation that has queued behind its start', async () => {
  const pay = define('pay', (flow) => flow.step('charge', () => void charged.push(flow.id)));
  const order = define('order', (flow) => flow.child('pay', null));
  const shop = await startProcess([order]);
  const billing = await startProcess([pay]);
  const ids = idsUpTo(12);
  await cutOff('pay', [billing]);

  for (const id of ids) await settle(shop.workflows.start(order, { id, input: null }));
  await clock.advanceBy(seconds(5));
  for (const id of ids) await settle(shop.workflows.cancel(order, id));
  await clock.advanceBy(seconds(5));
  billing.isDown = false;
  await clock.advanceBy(seconds(60));

  expect(charged).toEqual([]);
  expect(await cancelledRuns('order')).toHaveLength(ids.length);
});

// Which worker would take a released run depends on the times of their scans.
it.each([4_300, 4_500, 4_700])(
  'a run that waits for its cancellation stays away from a worker that missed the outage and scans %i ms later',
  async (offsetMs) => {
    const { early, late, client } = await startTwoWorkersAndClient([trial]);
    await clock.advanceBy(offsetMs);
    await startProcess([trial]);
    await clock.advanceBy(seconds(5) - offsetMs);
    const ids = idsUpTo(24);
    const dueMs = clock.now() + 4_500;
    for (const id of ids) await settle(early.workflows.start(trial, { id, input: dueMs }));
    await clock.advanceBy(seconds(1));
    await cutOff('trial', [early, late, client]);

    await settle(Promise.all(ids.map((id) => publishingClient(broker).cancel('trial', id))));
    await clock.advanceBy(seconds(2));
    early.isDown = false;
    client.isDown = false;
    await keepStarting(early, 'trial', seconds(20));
    late.isDown = false;
    await clock.advanceBy(seconds(20));

    expect(charged).toEqual([]);
    expect(await cancelledRuns('trial')).toHaveLength(ids.length);
  },
);
