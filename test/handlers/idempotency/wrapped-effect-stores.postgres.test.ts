// `postgresEffects` behind an application's own wrapper, which knows only the public members of a transaction or client.
import {
  Runtime,
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  poison,
  success,
  topic,
  type EffectStore,
  type EffectTransaction,
  type Outcome,
} from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { postgresEffects, type PostgresClient, type PostgresPool, type PostgresQuerier } from 'pulsework/postgres';
import { expect, onTestFinished, vi } from 'vitest';
import { problemLog } from '../../support/problem-log.js';
import { test } from '../../support/servers/postgres/postgres-test.js';

type Store = EffectStore<PostgresQuerier>;
type Transaction = EffectTransaction<PostgresQuerier>;

const orders = topic<string>('orders');

/** Handles one message, and shuts down. */
async function handleOrder(store: Store, act: (tx: PostgresQuerier) => Promise<Outcome>): Promise<void> {
  const { logger } = problemLog();
  const inbox = effects(orders, { key: brokerMessageKey, scope: 'orders', store, ttlMs: days(1) });
  const onOrder = vi.fn(act);
  const handler = defineHandler({
    name: 'save',
    source: orders,
    subscription: 'shop',
    effects: inbox,
    handle: (delivery) => onOrder(inbox.transaction(delivery)),
  });
  const runtime = await Runtime.start({ transport: embedded(), handlers: [handler], logger });
  onTestFinished(async () => {
    await runtime.close();
  });
  await runtime.publisher(orders).publish('A');
  await expect.poll(() => onOrder).toHaveBeenCalled();
  await runtime.drain();
}

/** The wrapper inherits every member that it does not name. */
function withDerivedTransactions(store: Store): Store {
  return {
    name: store.name,
    open: () => store.open(),
    async begin(key, times) {
      const answer = await store.begin(key, times);
      if (answer.kind !== 'begun') return answer;
      const inner = answer.transaction;
      const wrapper: Transaction = {
        tx: inner.tx,
        commit: (outcome) => inner.commit(outcome),
        rollback: () => inner.rollback(),
      };
      return { kind: 'begun', transaction: Object.setPrototypeOf(wrapper, inner) as Transaction };
    },
  };
}

/** Its clients hide the protocol of `pg`, as those of another driver do. */
function withPlainClients(pool: PostgresPool): PostgresPool {
  return {
    query: (text, values) => pool.query(text, values),
    async connect(): Promise<PostgresClient> {
      const client = await pool.connect();
      return {
        query: client.query.bind(client),
        release: client.release.bind(client),
        on: client.on.bind(client),
        off: client.off.bind(client),
      };
    },
  };
}

test('a handler commits through a wrapper that inherits from the transaction', async ({ postgres }) => {
  const { schema } = postgres;
  const store = postgresEffects({ pool: postgres.newPool(), schema });
  await store.open();

  await handleOrder(withDerivedTransactions(store), async (tx) => {
    await tx.query(`CREATE TABLE ${schema}.lines AS SELECT 'order' AS line`);
    return success();
  });

  expect((await postgres.pool.query(`SELECT line FROM ${schema}.lines`)).rows).toEqual([{ line: 'order' }]);
});

test('a failed handler on a wrapped pool takes no second connection', async ({ postgres }) => {
  const pool = postgres.newPool();
  const store = postgresEffects({ pool: withPlainClients(pool), schema: postgres.schema });
  const onAcquire = vi.fn();

  await handleOrder(store, async () => {
    pool.on('acquire', onAcquire);
    return poison('no such customer');
  });
  await pool.end();

  expect(onAcquire).not.toHaveBeenCalled();
});

test('the COMMIT of a handler on a wrapped pool keeps nothing if the handler then fails', async ({ postgres }) => {
  const { schema } = postgres;
  const store = postgresEffects({ pool: withPlainClients(postgres.newPool()), schema });

  await handleOrder(store, async (tx) => {
    await tx.query(`CREATE TABLE ${schema}.lines ()`);
    await tx.query('COMMIT');
    return poison('no such customer');
  });

  await expect(postgres.pool.query(`TABLE ${schema}.lines`)).rejects.toThrow('does not exist');
});
