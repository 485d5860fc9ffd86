// `pulsework provision` on a broker with authorization that creates nothing by itself and looks for idle topics every second.
import { Runtime, defineHandler, poison, retryAfter, success, topic } from 'pulsework';
import { startApplication, type Finding, type ProvisionStep, type PulseworkConfig } from 'pulsework/operations';
import { postgresAttemptStore, postgresWorkflowStore } from 'pulsework/postgres';
import { tokenAuthentication, wire } from 'pulsework/wire';
import { defineWorkflow } from 'pulsework/workflow';
import { afterAll, expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { problemLog } from '../../support/problem-log.js';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { ADMIN, BrokerSecurity } from '../../support/servers/real-pulsar/broker-security.js';
import { testWithBroker } from '../../support/servers/real-pulsar/integration-test.js';
import type { RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';

const security = await BrokerSecurity.create();
afterAll(() => security.remove());
const settings = {
  ...security.settings,
  authenticationRefreshCheckSeconds: 60,
  allowAutoSubscriptionCreation: false,
  brokerDeleteInactiveTopicsFrequencySeconds: 1,
  brokerDeleteInactiveTopicsMaxInactiveDurationSeconds: 3_600,
};
const test = testWithBroker({ proxies: 0, transactions: true, settings });

const LIMIT = { timeout: 400_000 };
const WORKER = 'billing';
const orders = topic<string>('orders');
const invoices = topic<string>('invoices');
const receipts = topic<string>('receipts');
const charge = defineHandler({ name: 'charge', source: orders, subscription: 'billing', handle: () => success() });

async function managedNamespace(broker: RealPulsar, name: string) {
  const namespace = `public/${name}`;
  const policy = (resource: string, value: Record<string, string | number | boolean>) =>
    broker.admin.call('POST', `/namespaces/${namespace}/${resource}`, value);
  await broker.admin.createNamespace(namespace);
  await policy('autoTopicCreation', { allowAutoTopicCreation: false });
  const full = (local: string) => `persistent://${namespace}/${local}`;
  const topics = async () =>
    ((await broker.admin.call('GET', `/persistent/${namespace}`)) as string[]).filter((each) => !each.includes('/__'));
  const run = (args: string[], config: PulseworkConfig, role = ADMIN) => {
    const env = {
      PULSAR_URL: broker.serviceUrl,
      PULSAR_ADMIN_URL: broker.adminUrl,
      PULSAR_TOKEN: security.token(role),
    };
    return runCli(args, { env, config: { ...config, namespace, connection: { operationTimeoutMs: 60_000 } } });
  };
  /** Resolves once the broker has deleted a topic that nothing protects. */
  const deleteIdleTopics = async (inactiveTopicDeleteMode: string) => {
    await broker.admin.createTopic(full('unused'));
    await policy('inactiveTopicPolicies', {
      inactiveTopicDeleteMode,
      maxInactiveDurationSeconds: 1,
      deleteWhileInactive: true,
    });
    await expect.poll(topics).not.toContain(full('unused'));
  };
  return { namespace, policy, full, topics, run, deleteIdleTopics };
}

function transportOf(broker: RealPulsar, role: string) {
  return wire({ serviceUrl: broker.serviceUrl, authentication: tokenAuthentication(security.token(role)) });
}

test.for(['in a row', 'at once'])(
  '`provision` twice %s leaves nothing to create',
  LIMIT,
  async (timing, { broker }) => {
    const { run } = await managedNamespace(broker, timing.replaceAll(' ', '-'));
    const provision = () => run(['provision', '--json'], { handlers: [charge] });

    const results =
      timing === 'at once' ? await Promise.all([provision(), provision()]) : [await provision(), await provision()];

    expect(results.map(({ code }) => code)).toContain(0);
    const statuses = ((await provision()).json() as ProvisionStep[]).map(({ status }) => status);
    expect(statuses).toContain('exists');
    expect(statuses).not.toContain('created');
  },
);

test(
  'after `provision` and `migrate`, a worker runs with only produce and consume permissions and DML rights on the database',
  LIMIT,
  async ({ broker, skip }) => {
    skip(postgresMissing() !== undefined, postgresMissing());
    const server = await PostgresServer.start();
    onTestFinished(() => server.stop());
    const database = new PostgresPlace(server.url);
    onTestFinished(() => database.end());
    const { role, url } = await database.newRole();
    const { namespace, full, run } = await managedNamespace(broker, 'shop');
    const invoice = defineHandler({
      name: 'invoice',
      source: orders,
      subscription: 'invoicing',
      publishes: [invoices],
      retryTopic: true,
      transactional: { timeoutMs: 60_000 },
      handle: ({ payload, attempt }) => {
        if (payload === 'bad') return poison('unknown account');
        return attempt === 1 ? retryAfter(10) : success(invoices.message(payload));
      },
    });
    const checkout = defineWorkflow({
      name: 'checkout',
      version: 1,
      input: z.string(),
      publishes: [orders, receipts],
      run: async (flow, id) => {
        await flow.publish(orders, id);
        await flow.signal('never', { timeoutMs: 10 }).catch(() => undefined);
        await flow.publish(receipts, id);
      },
    });
    const configWith = (pool: PostgresPlace['pool']): PulseworkConfig => ({
      namespace,
      handlers: [invoice],
      attemptStore: postgresAttemptStore({ pool, schema: database.schema }),
      workflows: { definitions: [checkout], store: postgresWorkflowStore({ pool, schema: database.schema }) },
    });

    expect(await run(['provision', '--role', WORKER, '--partitions', '2'], configWith(database.pool))).toMatchObject({
      code: 0,
      stderr: '',
    });
    expect(await run(['migrate', '--grant', role], configWith(database.pool))).toMatchObject({ code: 0 });
    const { logger, problems } = problemLog();
    const config = { ...configWith(database.newPool({ connectionString: url })), logger };
    const { runtime, workflows } = await startApplication(config, transportOf(broker, WORKER));
    closedAfterTest(runtime);

    await expect.poll(problems, { message: 'the warning comes before any commit' }).toContain('only super users');
    for (const id of ['good', 'bad']) await workflows?.start(checkout, { id, input: id });
    const published = (local: string, stats: string) => async () =>
      ((await broker.admin.call('GET', `/persistent/${namespace}/${local}/${stats}`)) as { msgInCounter: number })
        .msgInCounter;
    await expect.poll(published('receipts', 'partitioned-stats')).toBe(2);
    await expect.poll(published('invoices', 'partitioned-stats')).toBeGreaterThan(0);
    await expect
      .poll(async () => (await broker.admin.stats(full('orders-invoicing-DLQ'))).subscriptions['invoicing']?.msgBacklog)
      .toBe(1);
    expect(problems()).not.toMatch(/NOT_ALLOWED|TOPIC_NOT_FOUND|does not exist|permission denied/);
    const { stdout } = await run(['doctor'], config, WORKER);
    expect(stdout).not.toMatch(/^(error|warning) +(permissions|topics|transactions)/m);
  },
);

test(
  'running provision again changes no backlog or subscription position, and revokes no existing permission',
  LIMIT,
  async ({ broker }) => {
    const { namespace, full, run } = await managedNamespace(broker, 'repeated');
    await broker.admin.createTopic(full('orders'));
    await broker.admin.call('POST', `/persistent/${namespace}/orders/permissions/${WORKER}`, ['produce']);
    const front = closedAfterTest(
      await Runtime.start({ transport: transportOf(broker, ADMIN), namespace, handlers: [] }),
    );
    const tail = defineHandler({
      name: 'tail',
      source: orders,
      subscription: 'tail',
      initialPosition: 'latest',
      handle: () => success(),
    });
    const statuses = async () => {
      const result = await run(['provision', '--json', '--role', WORKER, '--partitions', '3'], {
        handlers: [charge, tail],
      });
      expect(result).toMatchObject({ code: 0, stderr: '' });
      return (result.json() as ProvisionStep[]).map(({ status }) => status);
    };
    await front.publisher(orders).publish('before');

    expect(await statuses()).toEqual(['exists', ...Array<string>(12).fill('created')]);
    await front.publisher(orders).publish('between');
    expect(await statuses()).toEqual(Array<string>(13).fill('exists'));

    const { subscriptions } = await broker.admin.stats(full('orders'));
    expect(subscriptions).toMatchObject({ billing: { msgBacklog: 2 }, tail: { msgBacklog: 1 } });
    const permissions = await broker.admin.call('GET', `/persistent/${namespace}/orders/permissions`);
    expect((permissions as Record<string, string[]>)[WORKER]?.toSorted()).toEqual(['consume', 'produce']);
  },
);

test(
  'provision fails with an explanation when a namespace is missing or the role is not an administrator',
  LIMIT,
  async ({ broker }) => {
    const { run, topics } = await managedNamespace(broker, 'denied');
    const elsewhere = defineHandler({
      name: 'other',
      source: 'public/typo/orders',
      subscription: 's',
      handle: () => success(),
    });

    const missing = await run(['provision'], { handlers: [charge, elsewhere] });
    const denied = await run(['provision'], { handlers: [charge] }, WORKER);

    expect([missing.code, missing.stderr]).toEqual([
      1,
      expect.stringContaining('namespace public/typo does not exist'),
    ]);
    expect([denied.code, denied.stderr]).toEqual([3, expect.stringContaining('provision as an administrator')]);
    expect(await topics()).toEqual([]);
  },
);

test(
  'doctor finds idle topics that the broker would delete, and provision protects them',
  LIMIT,
  async ({ broker }) => {
    const { full, run, topics, deleteIdleTopics } = await managedNamespace(broker, 'idle');
    const handlers = [
      defineHandler({
        name: 'charge',
        source: orders,
        subscription: 'billing',
        publishes: [receipts],
        handle: () => success(),
      }),
    ];
    const all = ['orders', 'orders-billing-DLQ', 'receipts'].map(full);
    const problems = async () => {
      const [{ findings }] = (await run(['doctor', '--json'], { handlers })).json() as [{ findings: Finding[] }];
      return findings.filter(({ status }) => status !== 'ok').map(({ message }) => message);
    };
    await broker.admin.createTopic(full('receipts'));
    expect(await problems()).toContainEqual(
      expect.stringContaining(`deletes ${full('receipts')} while it is inactive`),
    );

    await run(['provision'], { handlers });
    await deleteIdleTopics('delete_when_subscriptions_caught_up');

    expect(await problems()).toEqual([]);
    expect((await topics()).toSorted()).toEqual(all);
  },
);

test(
  'a worker keeps the broker from deleting a dead letter topic that an operator created',
  LIMIT,
  async ({ broker }) => {
    const { namespace, policy, full, topics, deleteIdleTopics } = await managedNamespace(broker, 'manual');
    await policy('autoSubscriptionCreation', { allowAutoSubscriptionCreation: true });
    const letters = full('orders-billing-DLQ');
    for (const name of [full('orders'), letters]) await broker.admin.createTopic(name);

    closedAfterTest(await Runtime.start({ transport: transportOf(broker, ADMIN), namespace, handlers: [charge] }));
    await expect.poll(async () => Object.keys((await broker.admin.stats(letters)).subscriptions)).toEqual(['billing']);
    await deleteIdleTopics('delete_when_no_subscriptions');

    expect(await topics()).toContain(letters);
  },
);
