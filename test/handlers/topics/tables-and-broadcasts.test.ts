// The start checks of tables and broadcasts, and how the tools show them.
import { Runtime, defineHandler, explain, seconds, success, table, topic, type HandlerOptions } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { embedded } from 'pulsework/embedded';
import { asyncApiDocument, provisionCommands } from 'pulsework/operations';
import { openTelemetry } from 'pulsework/otel';
import { testRuntime, type TestRuntime } from 'pulsework/testing';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import type { Overview } from '../../../src/tools/operations/monitor/types.js';
import { callApi } from '../../support/dashboard-api.js';
import { OtelSdk } from '../../support/fixtures/otel-sdk.js';

const PRICES = 'persistent://public/default/prices';
const priceChanges = topic('prices', { payload: z.number(), tombstones: true });
const evict = (options: HandlerOptions = {}) =>
  defineHandler({
    ...{ name: 'evict', source: 'changes', subscription: 'cache', handle: () => success() },
    type: 'broadcast',
    ...options,
  });

async function start(config: Parameters<typeof testRuntime>[0]) {
  const kit = await testRuntime(config);
  onTestFinished(() => kit.close());
  return kit;
}

it.each<HandlerOptions>([
  { retryTopic: true },
  { transactional: true },
  { ackTimeoutMs: seconds(60) },
  { deadLetterTopic: 'failures' },
  { deadLetter: 'publish' },
  { deadLetter: 'block' },
  { onDeadLetter: 'block-key' },
  { delayedDelivery: 'broker' },
  { consumer: { priorityLevel: 1 } },
])('a broadcast with %j fails at start', async (options) => {
  const name = Object.keys(options)[0];

  await expect(testRuntime([evict(options)])).rejects.toThrow(new RegExp(`"${name}.*with type "broadcast", because`));
});

it('a transport without readers rejects tables and broadcasts at start', async () => {
  const transport = Object.assign(embedded(), { reader: undefined });
  const starting = Runtime.start({ transport, handlers: [evict()], tables: [table(priceChanges)] });

  await expect(starting).rejects.toThrow(/type "broadcast" needs wire\(\)[^]*"tables" needs wire\(\)/);
});

it.each([
  [topic('non-persistent://public/default/prices'), /can be compacted/],
  [topic('prices', { producer: { chunking: true } }), /keeps only the last chunk/],
])('a table on a topic that cannot be compacted fails at start (%#)', async (source, problem) => {
  await expect(testRuntime({ handlers: [], tables: [table(source)] })).rejects.toThrow(problem);
});

it('a table cannot be read before its runtime has started or after it has closed', async () => {
  const prices = table(priceChanges);
  expect(() => prices.get('tea')).toThrow(/is not loaded; list it in "tables"/);
  const kit = await start({ handlers: [], tables: [prices] });
  await kit.publish(priceChanges, 0, { key: 'tea' });
  await kit.settled();
  expect([prices.get('tea'), prices.has('tea'), prices.has('jam'), prices.size]).toEqual([0, true, false, 1]);
  await kit.close();

  expect(() => prices.size).toThrow(/is not loaded/);
});

it('a table whose validator is slower than its topic reports its lag', async () => {
  const slow = z.number().refine(() => new Promise((resolve) => kit.clock.setTimer(seconds(1), () => resolve(true))));
  const kit: TestRuntime = await start({ handlers: [], tables: [table(topic('prices', { payload: slow }))] });
  for (let price = 0; price < 20; price++) await kit.publish('prices', price, { key: 'tea' });
  await kit.advanceBy(seconds(10));
  // The first measurement covers only the first message, and the next one begins a second after it.
  expect(kit.runtime.tableHealth()[0]?.lagMs).toBe(seconds(8));
  expect(kit.runtime.stalls()).toMatchObject([
    { kind: 'paused', subkind: 'table', reason: expect.stringContaining('lags behind') },
  ]);
  await kit.advanceBy(seconds(60));

  expect([kit.runtime.tableHealth()[0]?.lagMs, kit.runtime.stalls()]).toEqual([0, []]);
});

it('explain and AsyncAPI describe a broadcast and its table, and no dead letter topic', () => {
  const handlers = [evict({ tables: [table(priceChanges)] })];
  const { channels, operations } = asyncApiDocument({ handlers }, { title: 'Shop', version: '1' });

  expect(explain(handlers).text).toMatch(/broadcast to every running worker[^]*tables +\S+prices/);
  expect(explain(handlers).text).not.toMatch(/DLQ/);
  expect(Object.keys(channels as object)).toEqual(['changes', 'prices']);
  expect(operations).toMatchObject({
    'evict.receive.changes': { summary: expect.stringContaining('every running worker') },
    'table.receive.prices': { summary: expect.stringContaining('latest value of each key') },
  });
});

it('the provisioning script compacts the topic of a table and creates no subscription for a broadcast', async () => {
  const lines = await provisionCommands({ handlers: [evict()], tables: [table(priceChanges)] }, { role: 'shop' });

  expect(
    lines.filter((line) => /create-subscription|compaction-threshold|set-backlog-quota|--actions/.test(line)),
  ).toEqual([
    `pulsar-admin topicPolicies set-compaction-threshold --threshold 10485760 ${PRICES}`,
    `pulsar-admin topicPolicies get-backlog-quota ${PRICES} | grep -q message_age || pulsar-admin topicPolicies set-backlog-quota --type message_age --limitTime=-1 --policy producer_request_hold ${PRICES}`,
    `pulsar-admin topics create-subscription --subscription __compaction --messageId earliest ${PRICES}`,
    `pulsar-admin topics grant-permission --role shop --actions consume ${PRICES}`,
    'pulsar-admin topics grant-permission --role shop --actions consume persistent://public/default/changes',
  ]);
});

it('the dashboard, the spans and the gauges show a broadcast and a table with an invalid value', async () => {
  const plugin = dashboard({ port: 0 });
  const sdk = new OtelSdk();
  const kit = await start({
    handlers: [evict({ tables: [table(priceChanges, { maxBytes: 250 })] })],
    plugins: [plugin],
    telemetry: openTelemetry({ tracerProvider: sdk.tracerProvider, meterProvider: sdk.meterProvider }),
  });
  await kit.publish('prices', 1, { key: 'tea' });
  await kit.publish('prices', 'free', { key: 'jam' });
  await kit.publish('changes', 'tea');
  await kit.settled();
  const { handlers, tables, attention } = (await callApi(plugin, 'overview')).body as Overview;

  expect(handlers).toMatchObject([
    { isBroadcast: true, status: { label: 'Running' }, subscription: { consumers: [{ partitions: 1 }] } },
  ]);
  expect(tables).toMatchObject([{ topic: PRICES, workers: 1, staleWorkers: 0, keys: 1, invalidKeys: 1 }]);
  expect(attention.map(({ title }) => title)).toEqual([
    'prices: 1 invalid table value',
    'prices: the table uses 85% of its memory limit',
  ]);
  expect(sdk.spans.find(({ name }) => name.startsWith('process'))?.attributes).toMatchObject({
    'pulsework.broadcast': true,
    'pulsework.tables': [PRICES],
  });
  expect((await sdk.points()).get('pulsework.table.invalid_keys')).toMatchObject([
    { value: 1, attributes: { 'messaging.destination.name': PRICES } },
  ]);
});
