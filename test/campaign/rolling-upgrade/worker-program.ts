// One application on either version of Pulsework. It writes each effect to a table of its own, and drains on SIGTERM.
import process from 'node:process';
import pg from 'pg';
import { z } from 'zod';
import * as core from '../../../src/index.js';
import * as postgres from '../../../src/postgres.js';
import { wire } from '../../../src/wire.js';
import * as workflow from '../../../src/workflow.js';
import { startWriters } from './busy-outbox.js';
import { defineDelivery } from './delivery-workflows.js';
import { defineDeposits } from './deposit-workflows.js';
import { defineFanOuts } from './fan-outs.js';
import { defineQuotes } from './quote-workflows.js';
import { SagaLedger } from './saga-ledger.js';
import { defineSaga } from './saga-workflows.js';
import { GAVE_UP, MAX_PACKING, REJECTION, SLEEP_MS, TICK_MS, fateOf, type WorkerSettings } from './workload.js';

const settings = JSON.parse(process.argv[2] ?? '{}') as WorkerSettings;
const { hasLatePatch = false, hasScopeBug = false, name, namespace, packageUrl, postgresUrl, pulsarUrl } = settings;
const current = { ...core, ...postgres, ...workflow, wire };
const api = packageUrl === undefined ? current : ((await import(packageUrl)) as typeof current);

const RETRY_MS = 6_000;
const INSERT = `INSERT INTO ${name}_effects (id, step, key) VALUES ($1, $2, $3)`;
const pool = new pg.Pool({ connectionString: postgresUrl, max: 6 });
const database = { pool, schema: name };
const tell = (line: string) => void process.stdout.write(`${line}\n`);
const record = async (id: number, step: string, key = '', client: postgres.PostgresQuerier = pool) => {
  await client.query(INSERT, [id, step, key]);
};
const recordStep = (flow: workflow.ExtendedFlow, id: number, step: string, options?: workflow.StepOptions<unknown>) =>
  flow.step(step, ({ idempotencyKey }) => record(id, step, idempotencyKey), options);
const topicOf = (source: string) => api.topic(source, { payload: z.number() });
const on = (source: string, handler: string) => ({ name: handler, source: topicOf(source), subscription: handler });
const byOrder = { id: ({ payload }: { payload: number }) => String(payload) };

const pack = api.defineWorkflow({
  name: 'pack',
  version: 1,
  input: z.number(),
  limits: { concurrency: MAX_PACKING },
  async run(flow, order) {
    await recordStep(flow, order, 'open box');
    await flow.sleep('fill', 1_500);
    await recordStep(flow, order, 'close box');
    return order;
  },
});

const ship = api.defineWorkflow({
  name: 'ship',
  version: 1,
  input: z.number(),
  triggers: [
    api.startOn(topicOf('receipts'), byOrder),
    api.signalOn(topicOf('pickups'), { signal: 'pickup', ...byOrder }),
  ],
  async run(flow, order) {
    await recordStep(flow, order, 'reserve', {
      onCancel: 'rerun',
      compensate: (_, step) =>
        step.attempt === 1 ? api.retryAfter(RETRY_MS) : record(order, 'release', step.idempotencyKey),
    });
    if (fateOf(order) === 'cancelled') await flow.signal('never');
    await flow.all([flow.sleep('cool', SLEEP_MS), flow.signal('never', { timeoutMs: SLEEP_MS })]);
    const packed = await flow.child(pack, order);
    const { value } = await flow.race({ pickup: flow.signal('pickup'), late: flow.sleep('late', api.days(1)) });
    if (value === packed) await flow.publish(topicOf('shipments'), order);
  },
});

const tick = api.defineWorkflow({
  name: 'tick',
  version: 1,
  input: z.null(),
  run: (flow) => recordStep(flow, Number(api.scheduledTime(flow)), 'tick'),
});

const ttlMs = api.days(1);
const outbox = api.postgresOutbox(database);
const inbox = api.effects(topicOf('orders'), {
  key: ({ topic, originId }) => `${topic} ${originId}`,
  store: api.postgresEffects(database),
  scope: 'bill',
  ttlMs,
});
const bill = api.defineHandler({
  ...on('orders', 'bill'),
  retryTopic: 'late-orders',
  effects: inbox,
  async handle(delivery) {
    const { payload: order, attempt } = delivery;
    if (attempt === 1) return api.retryAfter(RETRY_MS);
    if (fateOf(order) === 'rejected') return api.poison(REJECTION);
    const transaction = inbox.transaction(delivery);
    await transaction.query(INSERT, [order, 'charge', '']);
    await outbox.add(transaction, topicOf('receipts').message(order, { key: String(order % 3) }));
    return api.success();
  },
});

const recorder = (source: string, step: string) =>
  api.defineHandler({
    ...on(source, step),
    idempotent: api.idempotent(topicOf(source), {
      key: byOrder.id,
      scope: step,
      store: api.postgresIdempotencyStore(database),
      ttlMs,
    }),
    handle: ({ payload }) => record(payload, step).then(() => api.success()),
  });

const engine: { workflows?: workflow.Workflows } = {};
const cancel = api.defineHandler({
  ...on('cancellations', 'cancel'),
  async handle({ payload: order }) {
    const run = await engine.workflows?.describe(ship, String(order));
    if (run === undefined || (run.status === 'running' && !(await hasReserved(order)))) return api.defer(500);
    await engine.workflows?.cancel(ship, String(order));
    return api.success();
  },
});

async function hasReserved(order: number): Promise<boolean> {
  return (await pool.query(`SELECT FROM ${name}_effects WHERE id = $1 AND step = 'reserve'`, [order])).rowCount !== 0;
}

let onStarted: (workflows: workflow.Workflows) => void;
const started = new Promise<workflow.Workflows>((resolve) => (onStarted = resolve));
const delivery = defineDelivery({ api, effects: api.postgresEffects(database), workflows: started, record });
const deposits = defineDeposits({ api, workflows: started, pool, table: `${name}_deposits` });
const quotes = defineQuotes({ api, workflows: started, hasLatePatch });

const ignore = () => undefined;
const runtime = await api.Runtime.start({
  transport: api.wire({ serviceUrl: pulsarUrl }),
  handlers: [
    bill,
    cancel,
    recorder('mails', 'mail'),
    recorder('shipments', 'ship'),
    recorder('orders-bill-DLQ', 'reject'),
    ...delivery.handlers,
    ...deposits.handlers,
    ...quotes.handlers,
  ],
  namespace,
  outbox,
  attemptStore: api.postgresAttemptStore(database),
  logger: {
    debug: ignore,
    info: ignore,
    warn(message, fields) {
      if (message.includes('cannot compensate a remote step')) tell(`${GAVE_UP} ${String(fields?.['idempotencyKey'])}`);
    },
    error: (message, fields) => tell(`error ${message} ${JSON.stringify(fields)}`),
  },
});
const store = api.postgresWorkflowStore(database);
engine.workflows = await api.Workflows.start({
  runtime,
  store,
  definitions: [
    ship,
    pack,
    tick,
    ...delivery.definitions,
    ...deposits.definitions,
    ...quotes.definitions,
    ...defineFanOuts(api, pool, name),
    defineSaga(api, new SagaLedger(pool, name), hasScopeBug),
  ],
  schedules: [{ workflow: tick, id: 'regular', everyMs: TICK_MS, catchUp: 'all', input: null }],
});
onStarted!(engine.workflows);
const stopWriters = startWriters(api, outbox, settings);
async function stop(): Promise<void> {
  await stopWriters();
  await runtime.drain();
  await pool.end();
}
process.once('SIGTERM', () => void stop());
tell('ready');
