// The kinds of work that `scale` measures.
import type pg from 'pg';
import { z } from 'zod';
import type * as Core from '../../src/index.js';
import type * as Postgres from '../../src/postgres.js';
import type * as Workflow from '../../src/workflow.js';
import type { Call, Timing } from './load.js';

/** What a shape needs to start one worker. */
export interface Host {
  readonly api: typeof Core & typeof Postgres & typeof Workflow;
  /** Undefined in real time. */
  readonly clock: Core.Clock | undefined;
  /** Publishes without delay, for input that would be waiting in a backlog. */
  readonly source: Core.Runtime;
  readonly openPool: (max: number) => Promise<pg.Pool>;
  readonly startRuntime: (
    options: Pick<Core.RuntimeOptions, 'handlers' | 'outbox' | 'plugins'>,
  ) => Promise<Core.Runtime>;
  /** The I/O of a step. */
  readonly work: () => Promise<void>;
  /** Resolves when any worker calls `arrive` with this id. */
  readonly arrival: (id: string) => Promise<void>;
  readonly arrive: (id: string) => void;
}

export interface Shape extends Timing {
  readonly unit: string;
  /** @default 1 */
  readonly unitsPerCall?: number;
  readonly callers: (workers: number) => number;
  /** The callers call together, with this pause between their bursts. The rate leaves the pauses out. */
  readonly burstPauseMs?: number;
  /** For one worker. It grows with the square root of their number. */
  readonly slowdown: number;
  /** @default 1, 4 and 8 */
  readonly workerCounts?: readonly number[];
  /** Also measures the shape behind PgBouncer. */
  readonly comparesPooler?: boolean;
  readonly startWorker: (host: Host) => Promise<Call>;
}

type Run = (flow: Workflow.ExtendedFlow) => Promise<unknown>;
type Definition = ReturnType<typeof define>;

const CHILDREN = 500;
const OUTBOX_CALLERS = 8;
/** The default of a handler. */
const HANDLER_CONCURRENCY = 16;
const INSERT_ORDER = 'INSERT INTO orders VALUES ($1)';
const INDEPENDENT = { unit: 'workflow', callers: perWorker(8), slowdown: 30, warmUpMs: 60, windowMs: 100 };

export const SHAPES: Readonly<Record<string, Shape>> = {
  steps: {
    ...INDEPENDENT,
    startWorker: (host) =>
      startWorkflows(host, [
        define(host, 'main', async (flow) => {
          for (const name of ['a', 'b', 'c']) await flow.step(name, host.work);
        }),
      ]),
  },
  child: { ...INDEPENDENT, startWorker: (host) => startParent(host, 1) },
  publish: { ...INDEPENDENT, startWorker: (host) => startPublisher(host, 10) },
  effects: {
    unit: 'message',
    // Twice as many callers as slots keep a backlog.
    callers: perWorker(2 * HANDLER_CONCURRENCY),
    slowdown: 40,
    // Before 1.7, the first transactions notify the sleeping relay, and wait in one line for up to 3 ms each.
    warmUpMs: 400,
    windowMs: 100,
    startWorker: startEffects,
  },
  burst: {
    unit: 'message',
    callers: perWorker(HANDLER_CONCURRENCY),
    burstPauseMs: 100,
    slowdown: 40,
    warmUpMs: 100,
    windowMs: 300,
    startWorker: startEffects,
  },
  outbox: {
    unit: 'transaction',
    callers: perWorker(OUTBOX_CALLERS),
    slowdown: 30,
    warmUpMs: 80,
    windowMs: 80,
    startWorker: startOutbox,
  },
  'fan-out': {
    unit: 'child workflow',
    unitsPerCall: CHILDREN,
    callers: () => 1,
    slowdown: 30,
    warmUpMs: 0,
    windowMs: 0,
    startWorker: (host) => startParent(host, CHILDREN),
  },
  limit: {
    unit: 'workflow',
    callers: perWorker(100),
    slowdown: 25,
    warmUpMs: 300,
    windowMs: 300,
    startWorker: (host) =>
      startWorkflows(host, [
        define(host, 'main', (flow) => flow.step('work', host.work), { limits: { concurrency: 10_000 } }),
      ]),
  },
  'step-limit': {
    ...INDEPENDENT,
    startWorker: (host) => {
      const limit = host.api.stepLimit('provider', { concurrency: 10_000 });
      return startWorkflows(host, [
        define(host, 'main', async (flow) => {
          for (const name of ['a', 'b', 'c']) await flow.step(name, host.work, { limit });
        }),
      ]);
    },
  },
  pooler: {
    unit: 'workflow',
    callers: perWorker(1),
    slowdown: 15,
    warmUpMs: 100,
    windowMs: 200,
    workerCounts: [32],
    comparesPooler: true,
    startWorker: (host) => startPublisher(host, 3),
  },
};

function perWorker(callers: number): Shape['callers'] {
  return (workers) => callers * workers;
}

function topicOf({ api }: Host, name: string) {
  return api.topic(name, { payload: z.string() });
}

function define(
  { api }: Host,
  name: string,
  run: Run,
  options: { limits?: Workflow.WorkflowLimits<string>; publishes?: ReturnType<typeof topicOf>[] } = {},
) {
  return api.defineWorkflow({ name, version: 1, input: z.string(), run, ...options });
}

/** A call runs the first definition, and waits for its result. */
async function startWorkflows(
  host: Host,
  definitions: readonly [Definition, ...Definition[]],
  { handlers = [], poolSize = 10 }: { handlers?: Core.RuntimeOptions['handlers']; poolSize?: number } = {},
): Promise<Call> {
  const store = host.api.postgresWorkflowStore({ pool: await host.openPool(poolSize), clock: host.clock });
  const runtime = await host.startRuntime({ handlers });
  const workflows = await host.api.Workflows.start({ runtime, store, definitions });
  return async (id) => (await workflows.start(definitions[0], { id, input: id })).result();
}

function startParent(host: Host, children: number): Promise<Call> {
  const child = define(host, 'child', (flow) => flow.step('work', host.work));
  const parent = define(host, 'main', async (flow) => {
    await flow.all(Array.from({ length: children }, () => flow.child(child, '')));
  });
  return startWorkflows(host, [parent, child]);
}

/** A call also waits until a handler has received the workflow's message. */
async function startPublisher(host: Host, poolSize: number): Promise<Call> {
  const receipts = topicOf(host, 'receipts');
  const run: Run = async (flow) => {
    await flow.step('work', host.work);
    await flow.publish(receipts, flow.id);
  };
  const handler = host.api.defineHandler({
    name: 'receipts',
    source: receipts,
    subscription: 'receipts',
    handle({ payload }) {
      host.arrive(payload);
      return host.api.success();
    },
  });
  const main = define(host, 'main', run, { publishes: [receipts] });
  const call = await startWorkflows(host, [main], { handlers: [handler], poolSize });
  return (id) => Promise.all([host.arrival(id), call(id)]);
}

/** A call commits a row and an outbox message in a transaction of its own. */
async function startOutbox(host: Host): Promise<Call> {
  const receipts = topicOf(host, 'receipts');
  // The relay's leader keeps a connection.
  const pool = await host.openPool(OUTBOX_CALLERS + 2);
  const outbox = host.api.postgresOutbox({ pool, clock: host.clock });
  await host.startRuntime({ handlers: [], outbox });
  return async (id) => {
    const client = await pool.connect();
    await client.query('BEGIN');
    await client.query(INSERT_ORDER, [id]);
    await outbox.add(client, receipts.message(id, { key: id }));
    await client.query('COMMIT');
    client.release();
  };
}

/** A call ends when a handler has committed a row and an outbox message, and its input is settled. */
async function startEffects(host: Host): Promise<Call> {
  const { api, clock } = host;
  const orders = topicOf(host, 'orders');
  const receipts = topicOf(host, 'receipts');
  const pool = await host.openPool(HANDLER_CONCURRENCY + 4);
  const outbox = api.postgresOutbox({ pool, clock });
  const store = api.postgresEffects({ pool, clock });
  const effects = api.effects(orders, { store, key: ({ payload }) => payload, scope: 'orders', ttlMs: api.days(1) });
  const idByMessage = new Map<string, string>();
  const handler = api.defineHandler({
    name: 'orders',
    source: orders,
    subscription: 'orders',
    effects,
    async handle(delivery) {
      const { payload: id } = delivery;
      const transaction = effects.transaction(delivery);
      await transaction.query(INSERT_ORDER, [id]);
      await outbox.add(transaction, receipts.message(id, { key: id }));
      idByMessage.set(api.formatMessageId(delivery.id), id);
      return api.success();
    },
  });
  const arrivals: Core.Plugin = {
    name: 'arrivals',
    onSettled: ({ id }) => host.arrive(idByMessage.get(api.formatMessageId(id)) ?? ''),
  };
  await host.startRuntime({ handlers: [handler], outbox, plugins: [arrivals] });
  return (id) => Promise.all([host.arrival(id), host.source.publisher(orders).publish(id)]);
}
