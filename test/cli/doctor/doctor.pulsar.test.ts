// `pulsework doctor` against namespaces with real policies.
import { randomUUID } from 'node:crypto';
import { defineHandler, success, topic, type HandlerDefinition } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { defineWorkflow, memoryWorkflowStore, signalOn, type WorkflowTrigger } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import type { Finding } from '../../../src/tools/operations/doctor/finding.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import type { Json } from '../../support/servers/real-pulsar/pulsar-admin.js';

const base = { name: 'charge', source: 'orders', subscription: 'billing', handle: () => success() };
const connection = { operationTimeoutMs: 60_000 };

async function namespaceWith(pulsar: SharedPulsar, policies: Record<string, Json> = {}) {
  const namespace = `public/doctor-${randomUUID()}`;
  await pulsar.admin.createNamespace(namespace);
  for (const [name, value] of Object.entries(policies)) {
    await pulsar.admin.call('POST', `/namespaces/${namespace}/${name}`, value);
  }
  await pulsar.admin.createTopic(`persistent://${namespace}/orders`);
  const env = { PULSAR_URL: pulsar.serviceUrl, PULSAR_ADMIN_URL: pulsar.address.adminUrl };
  const run = (args: string[], handler: HandlerDefinition, more = {}) =>
    runCli(args, { env: { ...env, ...more }, config: { namespace, connection, handlers: [handler] } });
  const problems = async (handler: HandlerDefinition, more = {}): Promise<string[]> => {
    const [{ findings }] = (await run(['doctor', '--json'], handler, more)).json() as [{ findings: Finding[] }];
    return findings.flatMap(({ status, message }) =>
      status === 'ok' ? [] : `${status} ${message.replace(`persistent://${namespace}/`, '')}`,
    );
  };
  return { namespace, env, run, problems };
}

test('doctor passes a healthy application and creates no topics or subscriptions', async ({ pulsar }) => {
  const { namespace, problems } = await namespaceWith(pulsar);
  const handler = defineHandler({ ...base, retryTopic: true, publishes: [topic('receipts')] });

  expect(await problems(handler)).toEqual([]);
  expect(await problems(handler, { PULSAR_ADMIN_URL: '' })).toEqual([expect.stringMatching(/^skipped TTL/)]);

  expect(await pulsar.admin.call('GET', `/namespaces/${namespace}/topics`)).toEqual([
    `persistent://${namespace}/orders`,
  ]);
  expect((await pulsar.admin.stats(`persistent://${namespace}/orders`)).subscriptions).toEqual({});
});

test('doctor finds the policies that delete retries and dead letters, also for a topic pattern', async ({ pulsar }) => {
  const { problems } = await namespaceWith(pulsar, { messageTTL: 60, subscriptionExpirationTime: 30 });

  expect(
    await problems(defineHandler({ ...base, source: { pattern: /ord.*/ }, deadLetterSubscription: false })),
  ).toEqual([
    'error the TTL of orders (1 min) deletes messages that "charge" is still retrying',
    'warning the TTL of orders-billing-DLQ (1 min) deletes dead letters',
    'error the subscription that keeps the dead letters of orders-billing-DLQ expires after 30 min without a consumer',
    'error orders-billing-DLQ has no subscription, so the broker can delete dead letters at any time',
  ]);
});

test('doctor reports a namespace that forbids readers, also without the admin API', async ({ pulsar }) => {
  const { namespace, env, problems } = await namespaceWith(pulsar, { subscriptionTypesEnabled: ['Shared'] });
  const handler = defineHandler(base);
  const forbidden = `the broker forbids Exclusive subscriptions in ${namespace}, and therefore readers`;
  const warning = `warning ${forbidden}; commands such as "find" and "replay" fail`;
  const withStatus = { env, config: { namespace, connection, status: true, handlers: [handler] } };

  expect(await problems(handler)).toEqual([warning]);
  expect(await problems(handler, { PULSAR_ADMIN_URL: '' })).toContain(warning);
  expect(await runCli(['doctor'], withStatus)).toMatchObject({
    code: 1,
    stdout: expect.stringContaining(`${forbidden}; workers cannot read the status topic`) as string,
  });

  await pulsar.admin.createTopic(`persistent://${namespace}/pulsework-status`);
  expect((await runCli(['status'], withStatus)).stderr).toContain('readers need Exclusive subscriptions');
});

test('doctor prints the commands that create missing topics and subscriptions', async ({ pulsar }) => {
  const { run, namespace } = await namespaceWith(pulsar, {
    autoTopicCreation: { allowAutoTopicCreation: false },
    autoSubscriptionCreation: { allowAutoSubscriptionCreation: false },
  });

  const { code, stdout } = await run(['doctor'], defineHandler(base));

  expect(code).toBe(1);
  expect(stdout).toContain(`fix: pulsar-admin topics create persistent://${namespace}/orders-billing-DLQ`);
  expect(stdout).toContain('fix: pulsar-admin topics create-subscription --subscription billing');
});

test.for([{}, { PULSAR_ADMIN_URL: '' }])('doctor reports a missing namespace once (%j)', async (env, { pulsar }) => {
  const { namespace, problems } = await namespaceWith(pulsar);
  const typo = `${namespace}-typo`;

  for (const source of ['orders', { pattern: /ord.*/ }]) {
    const handler = defineHandler({ ...base, source, publishes: source === 'orders' ? [topic('receipts')] : [] });
    const found = await problems(handler, { ...env, PULSEWORK_NAMESPACE: typo });

    expect(found.filter((line) => line !== 'skipped some topics could not be checked')).toEqual([
      `error the namespace ${typo} does not exist`,
    ]);
  }
});

test.for([
  ['the binary protocol', { PULSAR_ADMIN_URL: '' }],
  ['the admin API', {}],
] as const)('doctor finds terminated output topics through %s', async ([, env], { pulsar }) => {
  const { namespace, problems } = await namespaceWith(pulsar);
  const full = (name: string): string => `persistent://${namespace}/${name}`;
  for (const name of ['receipts', 'orders-billing-DLQ', 'open']) await pulsar.admin.createTopic(full(name));
  await pulsar.admin.createPartitionedTopic(full('invoices'), 2);
  for (const name of ['orders', 'receipts', 'orders-billing-DLQ', 'invoices-partition-1']) {
    await pulsar.admin.terminate(full(name));
  }
  const publishes = ['receipts', 'invoices', 'open'].map((name) => topic(name));

  const found = await problems(defineHandler({ ...base, publishes }), env);

  expect(found.filter((line) => !line.startsWith('skipped TTL'))).toEqual([
    'error the dead letter topic orders-billing-DLQ is terminated and accepts no messages',
    'error the output topic receipts is terminated and accepts no messages',
    'error the output topic invoices is terminated and accepts no messages',
  ]);
});

test("doctor reports a codec that is incompatible with the topic's registered schema, and accepts a compatible one", async ({
  pulsar,
}) => {
  const { run, problems } = await namespaceWith(pulsar);
  const reading = (fields: z.ZodRawShape) =>
    defineHandler({ ...base, source: topic('orders', { codec: avroCodec(z.object(fields), { name: 'Order' }) }) });
  await run(['publish', 'orders', '-d', '{"id":"A-1","n":1}'], reading({ id: z.string(), n: z.int() }));

  expect(await problems(reading({ id: z.string(), n: z.int(), note: z.string().nullable() }))).toEqual([]);
  // Pulsar lets a consumer ignore a required field, but a producer must write it.
  const partial = topic('orders', { codec: avroCodec(z.object({ id: z.string() }), { name: 'Order' }) });
  expect(await problems(defineHandler({ ...base, source: partial }))).toEqual([]);
  expect(await problems(defineHandler({ ...base, source: partial, publishes: [partial] }))).toEqual([
    expect.stringMatching(/^error .* breaks FULL/),
  ]);
  expect(await problems(defineHandler(base))).toEqual(['error the json codec cannot read the avro schema of orders']);
});

test('doctor reports whether the cluster supports transactions', async ({ pulsar }) => {
  const { problems } = await namespaceWith(pulsar);
  const settings = (await pulsar.admin.call('GET', '/brokers/configuration/runtime')) as Record<string, string>;

  expect(await problems(defineHandler({ ...base, transactional: true }))).toEqual(
    settings['transactionCoordinatorEnabled'] === 'true'
      ? []
      : [expect.stringContaining('no transaction coordinators')],
  );
});

test('doctor only warns of the deleted topic of a trigger that the newest version has dropped', async ({ pulsar }) => {
  const { namespace, env } = await namespaceWith(pulsar, { autoTopicCreation: { allowAutoTopicCreation: false } });
  const onFax = signalOn('faxes', { signal: 'paid', id: ({ key }) => key! });
  const findingsOfFaxes = async (...triggersByVersion: WorkflowTrigger<never>[][]) => {
    const definitions = triggersByVersion.map((triggers, index) =>
      defineWorkflow({ name: 'order', version: index + 1, input: z.null(), triggers, run: async () => null }),
    );
    const config = { namespace, connection, workflows: { store: memoryWorkflowStore(), definitions } };
    const [{ findings }] = (await runCli(['doctor', '--json'], { env, config })).json() as [{ findings: Finding[] }];
    return findings.filter(({ message }) => message.includes('/faxes'));
  };

  expect(await findingsOfFaxes([onFax], [])).toEqual([
    expect.objectContaining({
      status: 'warning',
      isOptional: true,
      fix: expect.stringContaining('remove the trigger'),
    }),
  ]);
  expect(await findingsOfFaxes([onFax], [onFax])).toContainEqual(expect.objectContaining({ status: 'error' }));
});

test('doctor notes that find and replay need retention, and still passes with --strict', async ({ pulsar }) => {
  const handler = defineHandler(base);
  const without = await namespaceWith(pulsar, { retention: { retentionTimeInMinutes: 0, retentionSizeInMB: 0 } });
  const retained = await namespaceWith(pulsar, { retention: { retentionTimeInMinutes: 60, retentionSizeInMB: -1 } });

  expect(await without.run(['doctor', '--strict'], handler)).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(
      /ok +retention: no policy deletes.*\nok +retention: .*"find" and "replay".*set-retention/,
    ),
  });
  expect((await retained.run(['doctor'], handler)).stdout).not.toContain('replay');
});

test('doctor warns of a missing source only if its name could be wrong', async ({ pulsar }) => {
  const { namespace, env } = await namespaceWith(pulsar);
  const empty = `${namespace}-empty`;
  await pulsar.admin.createNamespace(empty);
  const ship = defineWorkflow({ name: 'ship', version: 1, input: z.null(), run: async () => undefined });
  const doctor = (inNamespace: string, source: string) => {
    const handlers = [
      defineHandler({ ...base, name: 'mail', source: 'receipts' }),
      defineHandler({ ...base, source, publishes: [topic('receipts')] }),
    ];
    const workflows = { store: memoryWorkflowStore(), definitions: [ship] };
    return runCli(['doctor', '--strict'], { env, config: { namespace: inNamespace, connection, handlers, workflows } });
  };

  const misspelled = await doctor(namespace, 'ordres');
  expect([misspelled.code, misspelled.stdout.match(/^warning.*/gm)]).toEqual([1, [expect.stringContaining('/ordres')]]);
  expect(await doctor(namespace, 'orders')).toMatchObject({ code: 0 });
  expect(await doctor(empty, 'orders')).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/ok +topics: the source topic \S+orders does not exist yet/),
  });
});
