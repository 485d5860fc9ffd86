// What one workflow costs, from a client's call to its result. The counts are exact: more work is slower, and a missing
// flush may be a lost guarantee.
import { Runtime, consoleLogger, defineHandler, success, topic } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { postgresWorkflowStore } from 'pulsework/postgres';
import {
  WorkflowClient,
  Workflows,
  defineWorkflow,
  startOn,
  stepResult,
  workflowEvents,
  type ExtendedFlow,
} from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { sleep } from '../../../src/core/base/async/waits.js';
import { Lockstep } from '../../support/servers/postgres/lockstep.js';
import type { PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { test } from '../../support/servers/postgres/private-postgres.js';
import { eventually } from '../../support/workflow/every-store.js';
import { define } from '../../support/workflow/fleet-tools.js';

const BUDGETS = {
  'three-steps': { roundTrips: 8, flushes: 5, messages: 0 },
  'three-slow-steps': { roundTrips: 11, flushes: 5, messages: 0 },
  'twenty-steps': { roundTrips: 25, flushes: 22, messages: 0 },
  'results-of-1-kb': { roundTrips: 8, flushes: 5, messages: 0 },
  'results-of-100-kb': { roundTrips: 9, flushes: 5, messages: 0 },
  signal: { roundTrips: 7, flushes: 3, messages: 0 },
  trigger: { roundTrips: 8, flushes: 5, messages: 1 },
  child: { roundTrips: 12, flushes: 7, messages: 0 },
  remote: { roundTrips: 10, flushes: 5, messages: 2 },
  'twenty-messages': { roundTrips: 28, flushes: 22, messages: 20 },
  stream: { roundTrips: 24, flushes: 6, messages: 0 },
};

const orders = topic('orders', { payload: z.string() });
const charges = topic('charges', { payload: z.string() });
const takings = topic('takings', { payload: z.number() });
const charge = defineHandler({
  name: 'charge',
  source: charges,
  subscription: 'payments',
  publishes: [workflowEvents('remote')],
  handle: (delivery) => stepResult(delivery, 1),
});

const chain =
  (steps: number, work: () => unknown = () => 1) =>
  async (flow: Pick<ExtendedFlow, 'step'>) => {
    for (let n = 0; n < steps; n++) await flow.step('work', async () => work());
    return 1;
  };

function defineShapes({ clock }: Lockstep) {
  const common = { version: 1, input: z.string() };
  return [
    define('three-steps', chain(3)),
    define(
      'three-slow-steps',
      chain(3, () => sleep(clock, 1)),
    ),
    define('twenty-steps', chain(20)),
    define(
      'results-of-1-kb',
      chain(3, () => 'x'.repeat(1_000)),
    ),
    define(
      'results-of-100-kb',
      chain(3, () => 'x'.repeat(100_000)),
    ),
    define('signal', (flow) => flow.signal('go').then(() => chain(1)(flow))),
    defineWorkflow({
      ...common,
      name: 'trigger',
      triggers: [startOn(orders, { id: ({ payload }) => payload })],
      run: chain(3),
    }),
    define('child', (flow) => flow.child('leaf', 'x')),
    define('leaf', chain(1)),
    defineWorkflow({
      ...common,
      name: 'remote',
      publishes: [charges],
      run: (flow) => flow.step('charge', { topic: charges, input: 'x', result: z.number() }, { timeoutMs: 600_000 }),
    }),
    defineWorkflow({
      ...common,
      name: 'twenty-messages',
      publishes: [takings],
      run: chain(20, () => success(takings.message(1))),
    }),
    defineWorkflow({
      ...common,
      name: 'stream',
      streams: { tokens: z.number() },
      run: (flow) =>
        flow.step('talk', async (step) => {
          for (let n = 0; n < 3; n++) await step.write('tokens', n).then(() => sleep(clock, 100));
          return 1;
        }),
    }),
  ];
}

/** Starts a worker and a client, and waits until both listen. */
async function startPair({ pool, schema }: PostgresPlace, lockstep: Lockstep) {
  const { clock } = lockstep;
  const broker = new EmbeddedBroker({ clock });
  const definitions = defineShapes(lockstep);
  const startProcess = async (handlers: (typeof charge)[]) => ({
    runtime: await Runtime.start({
      transport: embedded({ broker }),
      clock,
      handlers,
      logger: consoleLogger({ level: 'error' }),
    }),
    store: postgresWorkflowStore({ pool: lockstep.newPool(), schema, clock }),
  });
  const [worker, caller] = await lockstep.run(() => Promise.all([startProcess([]), startProcess([charge])]));
  for (const { store } of [worker, caller]) await store.open();
  const client = await lockstep.run(async () => {
    await Workflows.start({ ...worker, definitions });
    const unwatch = caller.store.changes.watch({ name: 'leaf', id: 'none' }, 0, () => undefined);
    await sleep(clock, 10).finally(unwatch);
    return WorkflowClient.connect({ ...caller, contracts: definitions });
  });
  const listeners = `SELECT DISTINCT pid FROM pg_locks JOIN pg_stat_activity USING (pid)
    WHERE application_name = $1 AND locktype = 'advisory' AND (objsubid = 1 OR mode = 'ExclusiveLock')`;
  await eventually(async () => (await pool.query(listeners, [schema])).rowCount).toBe(2);
  await lockstep.startCounting();
  return {
    client,
    publisher: caller.runtime.publisher(orders),
    countMessages: () => broker.topics().reduce((sum, name) => sum + broker.stats(name).messagesIn, 0),
    close: () =>
      lockstep.run(() =>
        Promise.all([worker, caller].map(({ runtime, store }) => runtime.close().then(() => store.close()))),
      ),
  };
}

test('each shape of workflow keeps its budget of round trips, disk flushes and broker messages', async ({
  postgres,
}) => {
  const lockstep = new Lockstep(postgres);
  const { client, publisher, countMessages, close } = await startPair(postgres, lockstep);
  const measure = async (name: string, id: string) => {
    const handle = client.handle(name, id);
    const start = () => client.start(name, { id, input: 'x' });
    if (name === 'signal') await lockstep.run(start);
    const messagesBefore = countMessages();
    lockstep.roundTrips = 0;
    lockstep.flushedTransactions.clear();
    await lockstep.run(async () => {
      if (name === 'signal') await handle.signal('go', 1);
      else await (name === 'trigger' ? publisher.publish(id) : start());
      const chunks = [];
      if (name === 'stream') {
        for await (const event of handle.stream('tokens')) if ('value' in event) chunks.push(event.value);
      }
      expect([await handle.result(), chunks]).toEqual([1, name === 'stream' ? [0, 1, 2] : []]);
    });
    const { roundTrips, flushedTransactions } = lockstep;
    return { roundTrips, flushes: flushedTransactions.size, messages: countMessages() - messagesBefore };
  };

  const costs: Record<string, unknown> = {};
  for (const name of Object.keys(BUDGETS)) {
    costs[name] = await measure(name, 'warm-up').then(() => measure(name, 'counted'));
  }
  await close();

  expect(costs).toEqual(BUDGETS);
});
