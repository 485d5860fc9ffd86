// A shop with an `effects` handler, an outbox and workflows. It remembers what was confirmed, and checks that later.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import {
  Runtime,
  brokerMessageKey,
  consoleLogger,
  days,
  defineHandler,
  effects,
  success,
  systemClock,
  topic,
} from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { postgresEffects, postgresOutbox, postgresWorkflowStore, type PostgresQuerier } from 'pulsework/postgres';
import { WorkflowClient, Workflows, defineWorkflow } from 'pulsework/workflow';
import { z } from 'zod';

const WORKERS = 2;
/** The workers and the caller. */
export const PROCESSES: number = WORKERS + 1;
export const POOL_SIZE = 10;
const logger = consoleLogger({ level: 'silent' });
const payments = topic('payments', { payload: z.string() });
/** A receipt names a row of the ledger. */
const receipts = topic('receipts', { payload: z.string() });

export class Shop {
  /** The ids of the payments and workflows for which each call has resolved. */
  readonly confirmed: Readonly<Record<'payment' | 'start' | 'signal' | 'cancellation', Set<string>>> = {
    payment: new Set(),
    start: new Set(),
    signal: new Set(),
    cancellation: new Set(),
  };
  readonly #url: string;
  readonly #broker = new EmbeddedBroker({ clock: systemClock });
  readonly #pools: pg.Pool[] = [];
  readonly #runtimes: Runtime[] = [];
  readonly #receipts: Set<string> = new Set();
  readonly #audit: pg.Pool;
  #caller!: Runtime;
  #client!: WorkflowClient;

  constructor(url: string) {
    this.#url = url;
    this.#audit = this.#newPool();
  }

  async open(): Promise<void> {
    await this.#audit.query('CREATE TABLE ledger (receipt text PRIMARY KEY, subject text)');
    for (let n = 0; n < WORKERS; n++) await this.#startWorker(this.#newPool());
    const collect = defineHandler({
      name: 'collect',
      source: receipts,
      subscription: 'audit',
      handle: ({ payload }) => (this.#receipts.add(payload), success()),
    });
    this.#caller = await Runtime.start({ transport: embedded({ broker: this.#broker }), handlers: [collect], logger });
    this.#runtimes.push(this.#caller);
    const pool = this.#newPool();
    const store = postgresWorkflowStore({ pool });
    this.#client = await WorkflowClient.connect({ runtime: this.#caller, store, contracts: [defineOrder(pool)] });
  }

  async pay(id: string): Promise<void> {
    await this.#caller.publisher(payments).publish(id);
    this.confirmed.payment.add(id);
  }

  async startOrder(id: string): Promise<void> {
    await this.#client.start('order', { id, input: null });
    this.confirmed.start.add(id);
  }

  async endOrder(id: string, call: 'signal' | 'cancellation'): Promise<void> {
    await (call === 'signal'
      ? this.#client.signal('order', id, 'ship', null, { requireRunning: false })
      : this.#client.cancel('order', id));
    this.confirmed[call].add(id);
  }

  /** Returns what is missing or wrong at the moment. */
  async problems(): Promise<string[]> {
    const { payment, start, signal, cancellation } = this.confirmed;
    const described = await Promise.all([...start].map((id) => this.#client.describe('order', id)));
    const statusById = new Map([...start].map((id, at) => [id, described[at]?.status]));
    const received = [...this.#receipts];
    const { rows } = await this.#audit.query<{ receipt: string; subject: string }>('SELECT * FROM ledger');
    const timesBooked = (id: string): number => rows.filter(({ subject }) => subject === id).length;
    const booked = rows.map(({ receipt }) => receipt);
    return [
      ...listed('payments were not booked once', payment, (id) => timesBooked(id) !== 1),
      ...listed('confirmed starts are lost', start, (id) => statusById.get(id) === undefined),
      ...listed('signalled orders did not complete', signal, (id) => statusById.get(id) !== 'completed'),
      ...listed('signalled orders were not booked once', signal, (id) => timesBooked(id) !== 1),
      ...listed('cancelled orders did not end', cancellation, (id) => statusById.get(id) !== 'cancelled'),
      ...listed('ledger rows have no receipt', booked, (receipt) => !this.#receipts.has(receipt)),
      ...listed('published receipts have no ledger row', received, (receipt) => !booked.includes(receipt)),
    ];
  }

  stalls(): string[] {
    return this.#runtimes.flatMap((runtime) => runtime.stalls().map(({ reason }) => `a process reports: ${reason}`));
  }

  async close(): Promise<void> {
    await Promise.allSettled(this.#runtimes.map((runtime) => runtime.close()));
    await Promise.allSettled(this.#pools.map((pool) => pool.end()));
  }

  #newPool(): pg.Pool {
    const pool = new pg.Pool({ connectionString: this.#url, max: POOL_SIZE }).on('error', () => undefined);
    this.#pools.push(pool);
    return pool;
  }

  async #startWorker(pool: pg.Pool): Promise<void> {
    const outbox = postgresOutbox({ pool });
    const inbox = effects(payments, {
      key: brokerMessageKey,
      scope: 'payments',
      store: postgresEffects({ pool }),
      ttlMs: days(1),
    });
    const pay = defineHandler({
      name: 'pay',
      source: payments,
      subscription: 'billing',
      concurrency: 3,
      effects: inbox,
      async handle(delivery) {
        const tx = inbox.transaction(delivery);
        await outbox.add(tx, receipts.message(await book(tx, delivery.payload)));
        return success();
      },
    });
    const transport = embedded({ broker: this.#broker });
    const runtime = await Runtime.start({ transport, handlers: [pay], outbox, logger });
    this.#runtimes.push(runtime);
    await Workflows.start({ runtime, store: postgresWorkflowStore({ pool }), definitions: [defineOrder(pool)] });
  }
}

function defineOrder(pool: pg.Pool) {
  const store = postgresEffects({ pool });
  return defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    async run(flow) {
      await flow.signal('ship');
      // The pause lets some steps begin before a fault and commit after it.
      const receipt = await flow.step('book', ({ tx }) => sleep(1_000).then(() => book(tx, flow.id)), {
        effects: store,
      });
      await flow.publish(receipts, receipt);
    },
  });
}

/** Each attempt has its own receipt, so a later attempt cannot hide a lost one. */
async function book(tx: PostgresQuerier, subject: string): Promise<string> {
  const receipt = randomUUID();
  await tx.query('INSERT INTO ledger VALUES ($1, $2)', [receipt, subject]);
  return receipt;
}

function listed(problem: string, items: Iterable<string>, isWrong: (item: string) => boolean): string[] {
  const wrong = [...items].filter(isWrong);
  return wrong.length === 0 ? [] : [`${wrong.length} ${problem}, such as ${wrong.slice(0, 3).join(', ')}`];
}
