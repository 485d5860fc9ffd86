// `pulsework doctor` after a handler has stopped using its retry topic.
import { randomUUID } from 'node:crypto';
import { defineHandler, success, type HandlerDefinition } from 'pulsework';
import { expect } from 'vitest';
import { runCli } from '../../support/fixtures/run-cli.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';

const base = { name: 'charge', source: 'orders', subscription: 'billing', handle: () => success() };

test('doctor reports messages on a retry topic that no handler consumes', async ({ pulsar }) => {
  const namespace = `public/doctor-${randomUUID()}`;
  const retries = `persistent://${namespace}/orders-billing-RETRY`;
  const env = { PULSAR_URL: pulsar.serviceUrl, PULSAR_ADMIN_URL: pulsar.address.adminUrl };
  const connection = { operationTimeoutMs: 60_000 };
  const doctor = async (...handlers: HandlerDefinition[]) =>
    (await runCli(['doctor'], { env, config: { namespace, connection, handlers } })).stdout;
  await pulsar.admin.createNamespace(namespace);
  await pulsar.admin.createSubscription(retries, 'billing');
  await runCli(['publish', retries], { env, config: { connection }, stdin: '1' });

  expect(await doctor(defineHandler(base))).toContain(`"charge" no longer consumes ${retries}, whose backlog is 1`);
  expect(await doctor(defineHandler({ ...base, retryTopic: true }))).not.toContain('no longer');
  expect(await doctor(defineHandler(base), defineHandler({ ...base, name: 'rest', source: retries }))).not.toContain(
    'no longer',
  );
});
