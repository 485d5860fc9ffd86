// Replaces three workers of the last release one by one, and then puts them back, with orders in every stage.
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { z } from 'zod';
import { Runtime, consoleLogger, defineHandler, success, systemClock, topic } from '../../../src/index.js';
import { postgresWorkflowStore } from '../../../src/postgres.js';
import { wire } from '../../../src/wire.js';
import { WorkflowClient, workflowContract } from '../../../src/workflow.js';
import { scattered } from '../../support/seeded.js';
import type { Package } from '../../support/workflow/released-package.js';
import { ServiceProcess } from '../kill/service-process.js';
import { ENTRY, ENTRY_TOPIC, OutboxCheck } from './busy-outbox.js';
import { checkDeposits, readDeposits, type Deposit } from './check-deposits.js';
import { checkEffects, type Effect, type Expectation } from './check-effects.js';
import { checkQuotes, endQuotes, findPausedQuotes, type EndedQuote } from './check-quotes.js';
import { FAN_OUT_TOPIC, FanOutCheck, STARTED_TOPIC, hasFanOut } from './fan-outs.js';
import { SagaLedger } from './saga-ledger.js';
import { SagaOperator } from './saga-operator.js';
import { SAGA, isExpectedSagaError } from './saga-workflows.js';
import { untilPassing } from './until-passing.js';
import { REJECTION, fateOf, type Place, type WorkerSettings } from './workload.js';

const PROGRAM = 'test/campaign/rolling-upgrade/worker-program.ts';
const WORKERS = [0, 1, 2];
const ORDERS_PER_RESTART = 12;

/** With an even seed, one worker of each version is killed instead of drained. */
export async function runUpgrade(seed: number, place: Place, releaseUrl: string) {
  const random = scattered(seed);
  const killed = seed % 2 === 0 ? seed % WORKERS.length : undefined;
  const pool = new pg.Pool({ connectionString: place.postgresUrl });
  const fanOuts = new FanOutCheck(pool, place.name);
  const outbox = new OutboxCheck(pool, place.name);
  const runtime = await Runtime.start({
    transport: wire({ serviceUrl: place.pulsarUrl }),
    namespace: place.namespace,
    handlers: defineObservers(fanOuts, outbox),
    logger: consoleLogger({ level: 'error' }),
  });
  const publish = (topicName: string, order: number) => runtime.publisher(topic<number>(topicName)).publish(order);
  const orders: number[] = [];
  /** The orders that await their follow-up: a duplicate mail, and the pickup or cancellation. */
  const pending: number[] = [];
  const followUp = async (order: number) => {
    await publish('mails', order);
    await publish('quote-resumes', order);
    if (fateOf(order) !== 'rejected') await publish(fateOf(order) === 'shipped' ? 'pickups' : 'cancellations', order);
  };
  const placeOrders = async (count: number) => {
    for (let i = 0; i < count; i++) {
      const order = orders.push(orders.length + 1);
      await Promise.all([publish('orders', order), publish('mails', order), sleep(random() * 1_000)]);
      if (hasFanOut(order)) await publish(FAN_OUT_TOPIC, order);
      pending.push(order);
      if (pending.length > 2 * ORDERS_PER_RESTART) {
        await followUp(pending.splice(Math.floor(random() * pending.length), 1)[0]!);
      }
    }
  };
  const started: ServiceProcess[] = [];
  const workers: ServiceProcess[] = [];
  const replace = async (index: number, packageUrl: string | undefined, code: Partial<WorkerSettings> = {}) => {
    await (index === killed ? workers[index]?.kill() : workers[index]?.terminate());
    const worker = await ServiceProcess.start({ ...place, packageUrl, ...code }, { program: PROGRAM });
    started.push((workers[index] = worker));
    await worker.untilTold('ready');
    if (worker.hasEnded) throw new Error(`a worker did not start: ${(await worker.ended).errors}`);
  };
  const patchAndEndQuotes = async (violations: string[]): Promise<readonly EndedQuote[]> => {
    const store = postgresWorkflowStore({ pool, schema: place.name });
    const contracts = [workflowContract({ name: 'quote', version: 1, input: z.number() })];
    const client = await WorkflowClient.connect({ runtime, store, contracts });
    const paused = await untilPassing(() => findPausedQuotes(client, orders));
    violations.push(...paused);
    // Such a quote cannot end, and the timeout of its result would hide all violations.
    if (paused.length > 0) return [];
    for (const worker of workers.slice(1)) await worker.terminate();
    await replace(0, undefined, { hasLatePatch: true });
    const quotes = await endQuotes(client, orders);
    violations.push(...checkQuotes(quotes));
    return quotes;
  };
  let releaseRuntime: Runtime | undefined;
  const failSagas = async (): Promise<SagaOperator> => {
    const ledger = new SagaLedger(pool, place.name);
    await ledger.createTable();
    await replace(0, releaseUrl, { hasScopeBug: true });
    const release = (await import(releaseUrl)) as Package & { wire: typeof wire };
    releaseRuntime = await release.Runtime.start({
      transport: release.wire({ serviceUrl: place.pulsarUrl }),
      namespace: place.namespace,
      handlers: [],
      logger: release.consoleLogger({ level: 'error' }),
    });
    const database = { pool, schema: place.name };
    const releaseClient = await release.WorkflowClient.connect({
      runtime: releaseRuntime,
      store: release.postgresWorkflowStore(database),
      contracts: [release.workflowContract(SAGA)],
    });
    const store = postgresWorkflowStore(database);
    const client = await WorkflowClient.connect({ runtime, store, contracts: [workflowContract(SAGA)] });
    const operator = new SagaOperator(ledger, releaseClient, client);
    await operator.failSagas();
    return operator;
  };
  /** Returns how many retried runs have waited from the first replacement until after the last. */
  const deploy = async (packageUrl: string | undefined, operator: SagaOperator): Promise<number> => {
    const before = await operator.findWaiting();
    for (const index of WORKERS) {
      const replacing = replace(index, packageUrl).then(() => operator.repairRound());
      await Promise.all([replacing, placeOrders(ORDERS_PER_RESTART)]);
    }
    const after = await operator.findWaiting();
    return before.filter((id) => after.includes(id)).length;
  };
  const upgradeAndRollBack = async () => {
    const operator = await failSagas();
    for (const index of WORKERS) await replace(index, releaseUrl);
    await Promise.all([placeOrders(3 * ORDERS_PER_RESTART), operator.repairRound()]);
    const atUpgrade = await deploy(undefined, operator);
    await Promise.all([placeOrders(3 * ORDERS_PER_RESTART), operator.repairUnderNewFleet()]);
    const atRollback = await deploy(releaseUrl, operator);
    return { operator, atUpgrade, atRollback };
  };
  try {
    await pool.query(
      `CREATE TABLE ${place.name}_effects (id float8, step text, key text, at timestamptz DEFAULT clock_timestamp())`,
    );
    await pool.query(
      `CREATE TABLE ${place.name}_deposits (id int, key text PRIMARY KEY, is_refunded bool DEFAULT false)`,
    );
    await Promise.all([fanOuts.createTable(), outbox.createTable()]);
    const { operator, atUpgrade, atRollback } = await upgradeAndRollBack();
    const inFlight = (await findUnfinished(pool, place)).length;
    await outbox.stopWriters();
    for (const order of pending) await followUp(order);
    const violations = await awaitEffects(pool, place, {
      orders,
      endMs: systemClock.now(),
      hasKills: killed !== undefined,
    });
    violations.push(...(await operator.endSagas({ atUpgrade, atRollback })));
    const parents = orders.filter(hasFanOut);
    violations.push(...(await untilPassing(() => fanOuts.findViolations(parents, killed !== undefined))));
    violations.push(...(await untilPassing(() => outbox.findViolations())));
    const depositsNow = () => readDeposits(pool, place, orders);
    const check = (deposits: readonly Deposit[]) =>
      checkDeposits(
        deposits,
        started.flatMap(({ told }) => told),
      );
    violations.push(...(await untilPassing(async () => check(await depositsNow()))));
    const deposits = await depositsNow();
    if (!deposits.some(({ hasAskedAgain }) => hasAskedAgain)) {
      violations.push('no cancelled step has asked again');
    }
    const quotes = await patchAndEndQuotes(violations);
    const errors = started.flatMap(({ told }) =>
      told.filter((line) => line.startsWith('error') && !line.includes(REJECTION) && !isExpectedSagaError(line)),
    );
    const load = { fanOuts: parents.length, outboxMessages: outbox.receivedCount };
    const sagas = { ...operator.counts, atUpgrade, atRollback };
    violations.push(...errors);
    return { orders: orders.length, inFlight, load, deposits, quotes, sagas, violations };
  } finally {
    const closing = Promise.all([runtime.close(), releaseRuntime?.close()]).then(() => pool.end());
    await Promise.all([...workers.map((worker) => worker.kill()), closing]);
  }
}

function defineObservers(fanOuts: FanOutCheck, outbox: OutboxCheck) {
  return [
    defineHandler({
      name: 'started',
      source: topic(STARTED_TOPIC, { payload: z.number() }),
      subscription: 'observer',
      handle: ({ payload }) => fanOuts.onStarted(payload).then(() => success()),
    }),
    defineHandler({
      name: 'entries',
      source: topic(ENTRY_TOPIC, { payload: ENTRY }),
      subscription: 'observer',
      type: 'failover',
      concurrency: 1,
      handle: ({ payload }) => (outbox.onEntry(payload), success()),
    }),
  ];
}

function awaitEffects(pool: pg.Pool, place: Place, expected: Expectation): Promise<string[]> {
  return untilPassing(async () => {
    const { rows } = await pool.query<Effect>(`SELECT * FROM ${place.name}_effects ORDER BY at`);
    return [...checkEffects(rows, expected), ...(await findUnfinished(pool, place))];
  });
}

async function findUnfinished(pool: pg.Pool, { name }: Place): Promise<string[]> {
  const { rows } = await pool.query<{ name: string; id: string; status: string }>(
    `SELECT name, id, status FROM ${name}.workflow WHERE name IN ('ship', 'pack', 'deliver', 'remind') AND status NOT IN ('completed', 'cancelled')`,
  );
  return rows.map((run) => `workflow ${run.name} ${run.id} is ${run.status}`);
}
