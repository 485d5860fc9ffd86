// `pulsework provision --print`, and the checks that need no broker.
import { defineHandler, success, topic } from 'pulsework';
import { provisionCommands } from 'pulsework/operations';
import { Workflow, memoryWorkflowStore, type WorkflowOptions } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { runCli } from '../../support/fixtures/run-cli.js';

const base = { name: 'charge', source: 'orders', subscription: 'billing', handle: () => success() };
const short = (lines: readonly string[]) =>
  lines.flatMap((line) =>
    /^# A |set-inactive/.test(line) ? [] : line.replace(/pulsar-admin |persistent:\/\/public\/default\//g, ''),
  );

function workflowsWith(publishes: WorkflowOptions['publishes']) {
  @Workflow('checkout', { version: 1, input: z.string(), publishes })
  class Checkout {
    run(): Promise<void> {
      return Promise.resolve();
    }
  }
  return { store: memoryWorkflowStore(), definitions: [Checkout] };
}

it('provision --print lists topics, subscriptions and grants without a broker', async () => {
  const handler = defineHandler({
    ...base,
    retryTopic: true,
    initialPosition: 'latest',
    transactional: true,
    publishes: [topic('receipts')],
    onDeadLetterRefused: { fallbackTopic: 'spare' },
  });

  const { code, stdout } = await runCli(['provision', '--print', '--role', "o'brien", '--partitions', '4'], {
    config: { handlers: [handler] },
  });

  const role = String.raw`--role 'o'\''brien'`;
  expect(code).toBe(0);
  expect(stdout.match(/--disable-delete-while-inactive/g)).toHaveLength(5);
  expect(short(stdout.trim().split('\n'))).toEqual([
    'topics create-partitioned-topic --partitions 4 orders',
    'topics create-subscription --subscription billing --messageId latest orders',
    'topics create orders-billing-DLQ',
    'topics create-subscription --subscription billing --messageId earliest orders-billing-DLQ',
    'topics create spare',
    'topics create-subscription --subscription billing --messageId earliest spare',
    'topics create orders-billing-RETRY',
    'topics create-subscription --subscription billing --messageId earliest orders-billing-RETRY',
    'topics create-partitioned-topic --partitions 4 receipts',
    `topics grant-permission ${role} --actions consume orders`,
    `topics grant-permission ${role} --actions produce,consume orders-billing-DLQ`,
    `topics grant-permission ${role} --actions produce,consume spare`,
    `topics grant-permission ${role} --actions produce,consume orders-billing-RETRY`,
    `topics grant-permission ${role} --actions produce receipts`,
    `namespaces grant-permission ${role} --actions consume pulsar/system`,
  ]);
});

it("`provision` prints grants for a decorated workflow's event, output and dead letter topics", async () => {
  const lines = await provisionCommands({ workflows: workflowsWith([topic('receipts')]) });

  expect(short(lines).filter((line) => line.startsWith('#'))).toEqual([
    '# topics grant-permission --role <role> --actions produce,consume pulsework-workflow-checkout',
    '# topics grant-permission --role <role> --actions produce receipts',
    '# topics grant-permission --role <role> --actions produce,consume pulsework-workflow-checkout-pulsework-workflows-DLQ',
  ]);
});

it("`provision` creates a pattern handler's dead letter topic and grants access to the namespace", async () => {
  const handlers = [defineHandler({ ...base, source: { pattern: /orders-.*/ }, deadLetterTopic: 'failed' })];

  expect(short(await provisionCommands({ handlers }, { role: 'w' }))).toEqual([
    expect.stringContaining('"charge" subscribes by pattern'),
    'topics create failed',
    'topics create-subscription --subscription billing --messageId earliest failed',
    'topics grant-permission --role w --actions produce,consume failed',
    'namespaces grant-permission --role w --actions produce,consume public/default',
  ]);
});

it('`provision` rejects invalid options, a "publishes" option that is not an array of topics, and a missing admin URL', async () => {
  const workflows = workflowsWith(['receipts'] as never);

  await expect(provisionCommands({}, { role: ' ', partitions: 0 })).rejects.toThrow(/"partitions".*"role"/s);
  await expect(provisionCommands({ workflows })).rejects.toThrow('"publishes" must be an array of topics');
  const { code, stderr } = await runCli(['provision'], { config: {}, env: { PULSAR_URL: 'pulsar://localhost:6650' } });
  expect([code, stderr]).toEqual([2, expect.stringContaining('set PULSAR_ADMIN_URL')]);
});

it('a handler that reads some partitions gets no subscription on the others', async () => {
  const handlers = [defineHandler({ ...base, source: [topic('orders-partition-1'), topic('orders-partition-2')] })];

  const lines = short(await provisionCommands({ handlers }, { partitions: 4 }));

  expect(lines.filter((line) => / orders(-partition-\d)?$/.test(line) && !line.startsWith('#'))).toEqual([
    'topics create-partitioned-topic --partitions 4 orders',
    'topics create-subscription --subscription billing --messageId earliest orders-partition-1',
    'topics create-subscription --subscription billing --messageId earliest orders-partition-2',
  ]);
});

it.each([undefined, 2])(
  'a new topic gets every partition that a handler reads (partitions: %s)',
  async (partitions) => {
    const handlers = [defineHandler({ ...base, source: [topic('orders-partition-2'), topic('orders-partition-1')] })];

    const lines = short(await provisionCommands({ handlers }, { partitions }));

    expect(lines.filter((line) => line.startsWith('topics create-partitioned'))).toEqual([
      'topics create-partitioned-topic --partitions 3 orders',
    ]);
  },
);
