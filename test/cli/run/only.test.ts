// The `only` option in the commands and the dashboard.
import { defineHandler, poison, success, topic } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { embedded } from 'pulsework/embedded';
import { asyncApiDocument, defineConfig, startApplication, type PulseworkConfig } from 'pulsework/operations';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { callApi } from '../../support/dashboard-api.js';
import { LetterDashboard } from '../../support/fixtures/letter-dashboard.js';
import { runCli, startCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';

const logger = { debug() {}, info() {}, warn() {}, error() {} };
const handlers = [
  defineHandler({ name: 'charge', source: 'orders', subscription: 'billing', handle: () => poison('declined') }),
  defineHandler({ name: 'mail', source: 'mails', subscription: 'mailer', handle: () => success() }),
];
const checkout = defineWorkflow({ name: 'checkout', version: 1, input: z.string(), run: async () => 'done' });
const configWith = (only?: string[]): PulseworkConfig => ({
  handlers,
  workflows: { store: memoryWorkflowStore(), definitions: [checkout] },
  only,
});
const SUMMARY = 'this process runs mail; other processes must run charge, workflow checkout';

it.each([
  [[], ['mail']],
  [
    ['--only', 'charge, mail'],
    ['charge', 'mail'],
  ],
  [['--only', 'charge', '--only', 'checkout'], ['charge']],
  [['--only', 'none'], []],
])('run %j starts the handlers %j', async (flags, expected) => {
  const env = { PULSAR_URL: closedAfterTest(await startDevBroker()).serviceUrl };
  const started = Promise.withResolvers<unknown>();
  const info = (message: string, fields: unknown) => {
    if (message === 'runtime started') started.resolve(fields);
  };
  const config = { ...configWith(['mail']), logger: { ...logger, info } };
  const worker = startCli(['run', '--no-health', ...flags], { env, config });
  const fields = await Promise.race([started.promise, worker.done]);
  worker.signal('SIGTERM');
  await worker.done;
  expect(fields).toMatchObject({ handlers: expected });
});

it.each([
  ['chrage', 'known handlers: charge, mail; known workflows: checkout'],
  ['', 'Pass names separated by commas, or "none"'],
])('run rejects --only %j', async (names, message) => {
  const env = { PULSAR_URL: closedAfterTest(await startDevBroker()).serviceUrl };
  const { code, stderr } = await runCli(['run', '--no-health', '--only', names], { env, config: configWith() });
  expect([code, stderr]).toEqual([2, expect.stringContaining(message)]);
});

it('the config rejects a single name in place of an array', () => {
  expect(() => defineConfig({ only: 'mail' as never })).toThrow('"only" must be an array');
});

it('explain and doctor say what other processes must run', async () => {
  const setup = {
    env: { PULSAR_URL: closedAfterTest(await startDevBroker()).serviceUrl },
    config: configWith(['mail']),
  };
  expect((await runCli(['explain'], setup)).stdout).toContain(`only: ${SUMMARY}`);
  expect((await runCli(['doctor'], setup)).stdout).toContain(SUMMARY);
});

it('provision covers the whole application', async () => {
  const print = async (only?: string[]) =>
    (await runCli(['provision', '--print'], { config: configWith(only) })).stdout;
  expect(await print([])).toContain('orders-billing-DLQ');
  expect(await print([])).toBe(await print());
});

it('AsyncAPI marks the operations of other processes', () => {
  const { operations } = asyncApiDocument(configWith(['mail']), { title: 'Shop', version: '1' });
  const all = Object.values(operations as Record<string, Record<string, unknown>>);
  const own = all.filter((each) => each['x-pulsework-runs-elsewhere'] !== true);
  expect(own.map(({ title }) => title)).toEqual(['mail', 'mail']);
  expect(all.map(({ title }) => title)).toContain('charge');
});

it('the dashboard of an API process shows everything, and keeps a dead letter whose handler runs elsewhere', async () => {
  const { broker } = embedded();
  const plugin = dashboard({ port: 0 });
  const worker = await startApplication({ handlers, logger }, embedded({ broker }));
  const api = await startApplication({ ...configWith([]), logger, plugins: [plugin] }, embedded({ broker }));
  onTestFinished(async () => {
    await Promise.all([api.runtime.close(), worker.runtime.close()]);
  });
  await api.runtime.publisher(topic('orders')).publish('A-1');
  const view = new LetterDashboard(plugin, api.runtime);
  const { id } = await view.find('declined');
  const { body } = await callApi<{ handlers: unknown[] }>(plugin, 'overview');
  const connected = (name: string) =>
    expect.objectContaining({ name, status: expect.objectContaining({ level: 'ok' }) as unknown }) as unknown;
  expect(body.handlers).toEqual(expect.arrayContaining([connected('charge'), connected('mail')]));
  expect(JSON.stringify(await view.count({ action: 'redrive', id }))).toContain(
    'leaves the handler to other processes',
  );
});
