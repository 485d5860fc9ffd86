// A rehearsal on a real broker: its findings, and that it leaves topics, subscriptions, cursors and schemas alone.
import { randomUUID } from 'node:crypto';
import { defineHandler, minutes, retryAfter, success, table, topic } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { rehearse, startApplication, type PulseworkConfig } from 'pulsework/operations';
import { wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import { test } from '../../support/servers/real-pulsar/integration-test.js';

const Order = z.object({ id: z.string() });
const Strict = Order.extend({ currency: z.string() });
const orders = topic('orders', { payload: Order });

test('a rehearsal reports messages, schemas and handlers, and changes nothing', async ({ pulsar }) => {
  const namespace = `public/rehearse-${randomUUID()}`;
  const { admin } = pulsar;
  await admin.createNamespace(namespace);
  await admin.call('PUT', `/persistent/${namespace}/orders/partitions`, 2);
  const connect = () => {
    const transport = wire({
      serviceUrl: pulsar.serviceUrl,
      adminUrl: pulsar.address.adminUrl,
      operationTimeoutMs: 60_000,
    });
    onTestFinished(() => transport.close());
    return transport;
  };
  const release = (payload: z.ZodType, subscription = 'billing', type?: 'key-shared'): PulseworkConfig => ({
    namespace,
    status: true,
    handlers: [
      defineHandler({
        name: 'charge',
        source: topic('orders', { payload }),
        subscription,
        type,
        ordering: 'none',
        publishes: [topic('receipts', { payload, codec: avroCodec(payload, { name: 'Receipt' }) })],
        handle: (order) => ((order.payload as { id: string }).id === 'late' ? retryAfter(minutes(30)) : success()),
      }),
    ],
  });
  const { runtime } = await startApplication(release(Order), connect());
  onTestFinished(async () => {
    await runtime.close();
  });
  for (const id of ['a', 'b', 'late', 'c']) await runtime.publisher(orders).publish({ id }, { key: id });
  const stateOfBroker = async () => {
    const topics = ((await admin.call('GET', `/persistent/${namespace}`)) as string[]).toSorted();
    const subscriptions = await Promise.all(
      topics.map(async (name) =>
        Object.entries((await admin.stats(name)).subscriptions).map(([own, each]) => [own, each.msgBacklog]),
      ),
    );
    return { topics, subscriptions, schemas: await admin.call('GET', `/schemas/${namespace}/receipts/schemas`) };
  };
  await expect
    .poll(async () => (await rehearse(release(Order), connect())).checked.topics)
    .toMatchObject([{ waiting: 1, recent: 3, hasMoreWaiting: false }]);
  const before = await stateOfBroker();

  const same = release(Order);
  const strict = release(Strict);
  const renamed = release(Order, 'billing-v2');
  expect(await rehearse(same, connect())).toMatchObject({ ok: true, findings: [] });
  expect((await rehearse(release(Order, 'billing', 'key-shared'), connect())).findings).toMatchObject([
    { status: 'warning', message: expect.stringContaining('changes its type from shared to key-shared') },
  ]);
  expect((await rehearse(strict, connect())).findings).toMatchObject([
    { status: 'error', message: expect.stringMatching(/3 of 3 recent.*currency/) },
    { status: 'error', message: expect.stringMatching(/1 of 1 waiting.*currency/) },
    { status: 'error', check: 'schemas', message: expect.stringContaining('receipts') },
  ]);
  expect((await rehearse(renamed, connect())).findings).toMatchObject([
    { status: 'error', message: expect.stringContaining('"billing-v2" is new and would process 4 old messages') },
    { status: 'error', message: expect.stringContaining('would keep a backlog with no consumer') },
  ]);

  await expect.poll(stateOfBroker).toEqual(before);
  await expect(startApplication(strict, connect())).rejects.toThrow(/receipts/);
});

test('the status of the workers is enough to check a pattern handler', async ({ pulsar }) => {
  const namespace = `public/rehearse-${randomUUID()}`;
  await pulsar.admin.createNamespace(namespace);
  await pulsar.admin.call('PUT', `/persistent/${namespace}/orders-eu`);
  const connect = () => {
    const transport = wire({ serviceUrl: pulsar.serviceUrl, operationTimeoutMs: 60_000 });
    onTestFinished(() => transport.close());
    return transport;
  };
  const source = { pattern: /orders-.+/ };
  const release = (payload: z.ZodType, subscription = 'billing'): PulseworkConfig => ({
    namespace,
    status: true,
    handlers: [defineHandler({ name: 'charge', source, payload, subscription, handle: () => success() })],
  });
  const { runtime } = await startApplication(release(Order), connect());
  onTestFinished(async () => {
    await runtime.close();
  });
  await runtime.publisher(topic('orders-eu')).publish({ id: 'a' });
  const verdictOf = async (config: PulseworkConfig) =>
    (await rehearse(config, connect())).findings.map(({ status, message }) => `${status}: ${message}`).join('\n');

  await expect.poll(() => verdictOf(release(Order))).toMatch(/^warning: backlogs need the admin API.*$/);
  expect(await verdictOf(release(Strict))).toMatch(/^error: .*1 of 1 recent.*currency/);
  expect(await verdictOf(release(Order, 'billing-v2'))).toMatch(/^error: .*"billing-v2" is new.*\nerror: .*"billing"/);
});

test('a rehearsal warns of a quota that can delete the keys of a table', async ({ pulsar }) => {
  const namespace = `public/rehearse-${randomUUID()}`;
  await pulsar.admin.createNamespace(namespace);
  await pulsar.admin.call('PUT', `/persistent/${namespace}/prices`);
  const quota = { limitTime: 3_600, policy: 'consumer_backlog_eviction' };
  await pulsar.admin.call('POST', `/namespaces/${namespace}/backlogQuota?backlogQuotaType=message_age`, quota);
  const transport = wire({
    serviceUrl: pulsar.serviceUrl,
    adminUrl: pulsar.address.adminUrl,
    operationTimeoutMs: 60_000,
  });
  onTestFinished(() => transport.close());

  const { ok, findings } = await rehearse({ namespace, tables: [table(topic('prices'))] }, transport);

  expect(findings).toContainEqual(
    expect.objectContaining({
      status: 'warning',
      message: expect.stringMatching(/backlog quota of table .*prices.* can delete its keys/),
    }),
  );
  expect(ok).toBe(true);
});
