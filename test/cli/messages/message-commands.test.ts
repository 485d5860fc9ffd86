// What `find`, `replay`, `erase-outcomes` and `status` print for an application on the development server.
import { consoleLogger, days, defineHandler, idempotent, memoryIdempotencyStore, success, topic } from 'pulsework';
import { startApplication } from 'pulsework/operations';
import { wire } from 'pulsework/wire';
import { defineWorkflow, memoryWorkflowStore, startOn } from 'pulsework/workflow';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { runCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';

const orders = topic<string>('orders');
const bills = topic<string>('bills');
// The commands reject a store that is called "memory".
const shared = <T extends object>(store: T): T => Object.assign(store, { name: 'shared' });
const pricing = defineHandler({
  name: 'pricing',
  source: orders,
  subscription: 'pricing',
  publishes: [bills],
  idempotent: idempotent(orders, {
    key: ({ payload }) => payload,
    scope: 'orders',
    store: shared(memoryIdempotencyStore()),
    ttlMs: days(1),
  }),
  handle: ({ payload }) => success(bills.message(payload, { key: `bill-${payload}` })),
});
const pay = defineWorkflow({
  name: 'pay',
  version: 1,
  input: z.string(),
  onStepExhausted: 'hold',
  triggers: [startOn(bills, { id: ({ payload }) => `pay-${payload}` })],
  run: (flow, id) =>
    flow.step('charge', () => (id === 'declined' ? Promise.reject(new Error('declined')) : undefined), {
      redelivery: { maxDeliveries: 1 },
    }),
});
const config = {
  handlers: [pricing],
  workflows: { store: shared(memoryWorkflowStore()), definitions: [pay] },
  status: true,
  logger: consoleLogger({ level: 'silent' }),
};

let dev: DevBroker;
let application: Awaited<ReturnType<typeof startApplication>>;
const run = (line: string, change: object = {}) =>
  runCli(line.split(' '), { env: { PULSAR_URL: dev.serviceUrl }, config: { ...config, ...change } });

beforeAll(async () => {
  dev = await startDevBroker();
  application = await startApplication(config, wire({ serviceUrl: dev.serviceUrl }));
  const { runtime, workflows } = application;
  await runtime.publisher(orders).publish('a', { key: 'order-a' });
  await workflows!.start(pay, { id: 'by-client', input: 'declined' });
  for (const [id, status] of Object.entries({ 'pay-a': 'completed', 'by-client': 'stuck' })) {
    await vi.waitUntil(async () => (await workflows!.describe(pay, id))?.status === status, 60_000);
  }
});
afterAll(async () => {
  await application.runtime.close();
  await dev.close();
});

it.each([
  ['order-a', 0, /^Message .*\nTopic +\S+orders\nKey +order-a\n/],
  ['order-a --topic bills', 1, /^$/],
  ['pay-a', 0, /^Message .*\nTopic +\S+bills\n[^]*Workflow +pay pay-a: completed\nHANDLER(?![^]*Workflow)/],
  ['by-client', 0, /^Workflow +pay by-client: stuck\n$/],
])('`find %s` exits with %i', async (args, code, stdout) => {
  expect(await run(`find ${args}`)).toMatchObject({ code, stdout: expect.stringMatching(stdout) });
});

it.each([
  ['pricing --dry-run', /^Would replay 1 message to pricing\.\n$/, /^(?!Running)[^]*Next: pulsework replay/],
  [
    'pricing --key order-a --key order-b --again --dry-run',
    /^Would replay 1 message/,
    /it repeats those payments.*\nNext: pulsework replay .* --key order-a --key order-b --again --replay-id \S+\n$/,
  ],
  ['pricing --again --dry-run', /^Would replay 1 message/, /Do not run it after a database restore\.\nNext: /],
  ['pricing --yes', /1 suppressed/, /\(--again\).* can repeat payments, so do not use it after a database restore/],
  ['pricing --key order-b --key order-c --dry-run', /^Would replay 0 messages/, /^(?![^]*payments)/],
  ['pricing --yes', /^Replayed 0 of 1: 1 suppressed, 0 failed, 0 skipped\.\n$/, /^(?![^]*(Running|stops here))/],
  [
    'pulsework-workflow-pay:bills --again --newest --yes',
    /\nWorkflows: 0 runs started, 0 runs replaced, \d starts? ignored, 0 signals needed\.\n$/,
    /^Running: pulsework replay .* --replay-id /,
  ],
])('`replay --handler %s` prints its counts', async (args, stdout, stderr) => {
  expect(await run(`replay --since 1h --handler ${args}`)).toMatchObject({
    stdout: expect.stringMatching(stdout),
    stderr: expect.stringMatching(stderr),
  });
});

it('`erase-outcomes` asks before it erases, except in a dry run', async () => {
  const erase = (flag: string) => run(`erase-outcomes --handler pricing a${flag}`);

  expect(await erase('')).toMatchObject({ stdout: '', stderr: expect.stringContaining('--yes') });
  expect((await erase(' --dry-run')).stdout).toBe('Would erase the payloads of 1 record.\n');
  expect((await erase(' --yes')).stdout).toBe('Erased the payloads of 1 record.\n');
});

describe('`status`', () => {
  const STUCK = /\npay: 1 stuck workflow\..*declined.*\n {2}pulsework workflows list pay --status stuck\n/;

  it('names the stuck workflows', async () => {
    const { stdout, stderr } = await run('status');

    expect(stdout).toMatch(STUCK);
    expect(stderr).not.toMatch(/[wW]orkflows .*were not checked/);
  });

  it.each([
    [
      { workflows: { ...config.workflows, store: memoryWorkflowStore() } },
      /because their store is in the worker's memory/,
    ],
    [{ workflows: undefined, handlers: [] }, /That needs the application's config/],
  ])('says why it has not checked the workflows', async (change, reason) => {
    const { stdout, stderr } = await run('status', change);

    expect(stderr).toMatch(reason);
    expect(stdout).not.toMatch(/stuck workflow|Cannot read the workflow/);
  });
});
