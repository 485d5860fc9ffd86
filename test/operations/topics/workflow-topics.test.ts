// Operations on the trigger and event topics of workflows.
import { consoleLogger, poison, success, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { DeadLetters, asyncApiDocument, startApplication } from 'pulsework/operations';
import { defineWorkflow, memoryWorkflowStore, startOn, workflowEvents } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { planApplication } from '../../../src/tools/operations/application-plan.js';
import { DeadLetterWorld, listAll, until } from '../../support/fixtures/dead-letter-world.js';
import { runCli } from '../../support/fixtures/run-cli.js';

const orders = topic('orders', { payload: z.string() });
const checkout = defineWorkflow({
  name: 'checkout',
  version: 2,
  input: z.string(),
  triggers: [startOn(orders, { id: ({ payload }) => payload })],
  run: async (_, id) => `shipped ${id}`,
});

async function withDeadLetter(source: string, storeName: string) {
  const transport = embedded();
  const store = Object.assign(memoryWorkflowStore(), { name: storeName });
  const config = { workflows: { store, definitions: [checkout] }, logger: consoleLogger({ level: 'silent' }) };
  let isDead = false;
  const plugins = [{ name: 'observe', onDeadLettered: () => void (isDead = true) }];
  const { runtime, workflows } = await startApplication({ ...config, plugins }, transport);
  onTestFinished(async () => {
    await runtime.close();
  });
  await runtime.publisher(topic<number>(source)).publish(7);
  await until(() => isDead);
  return { workflows, letters: new DeadLetters({ ...config, transport: embedded({ broker: transport.broker }) }) };
}

it.each([
  ['orders', 'A-1'],
  ['pulsework-workflow-checkout', { v: 1, id: 'A-1', kind: 'start', input: 'A-1' }],
])('a dead letter of %s is listed, and redriving a corrected payload runs the workflow', async (source, payload) => {
  const { workflows, letters } = await withDeadLetter(source, 'shared');
  expect(await letters.redrive()).toMatchObject({ completed: 0, failed: 1 });
  const ids = (await listAll(letters)).map(({ id }) => id);

  expect(await letters.redrive({ ids, payload })).toMatchObject({ completed: 1, routes: { handler: 1 } });
  expect(await workflows?.handle(checkout, 'A-1').result()).toBe('shipped A-1');
  expect(await listAll(letters)).toEqual([]);
});

it("a redrive skips a workflow's dead letter and leaves it on the topic when the workflow store is in memory", async () => {
  const { letters } = await withDeadLetter('orders', 'memory');

  expect(await letters.redrive()).toMatchObject({ completed: 0, skipped: 1 });
  expect(await listAll(letters)).toHaveLength(1);
});

it('a redrive skips a dead-lettered remote step request, unless `via` is set or the handler sends no reply', async () => {
  const { broker } = embedded();
  const world = new DeadLetterWorld(() => embedded({ broker }));
  const handler = world.handler({ publishes: [workflowEvents('pay')] });
  const pay = defineWorkflow({
    name: 'pay',
    version: 1,
    input: z.null(),
    run: (flow) => flow.step('charge', { topic: orders, input: 'A-1' }),
  });
  const config = { handlers: [handler], workflows: { store: memoryWorkflowStore(), definitions: [pay] } };
  const logger = consoleLogger({ level: 'silent' });
  const { runtime, workflows } = await startApplication({ ...config, logger }, world.transport());
  onTestFinished(async () => {
    await runtime.close();
  });
  world.outcome = () => poison('declined');
  await expect((await workflows!.start(pay, { id: 'A-1', input: null })).result()).rejects.toThrow('declined');
  await expect.poll(() => listAll(world.letters([handler]))).toHaveLength(1);
  world.outcome = () => success();

  const result = await world.letters([handler]).redrive();
  expect(result).toMatchObject({ completed: 0, skipped: 1 });
  expect(JSON.stringify(result)).toContain('retry the workflow');
  expect(world.runs).toHaveLength(1);
  const audit = world.letters([world.handler({ publishes: [] })]);
  expect(await audit.redrive({ dryRun: true })).toMatchObject({ skipped: 0, routes: { handler: 1 } });
  expect(await world.letters([handler]).redrive({ via: 'handler' })).toMatchObject({ completed: 1 });
});

it('planApplication() and the explain command use only the triggers of the newest workflow version', async () => {
  const triggers = [startOn('legacy', { id: () => 'A-1' })];
  const old = defineWorkflow({ name: 'checkout', version: 1, input: z.string(), triggers, run: async () => '' });
  const config = { workflows: { store: memoryWorkflowStore(), definitions: [checkout, old] } };
  const { stdout } = await runCli(['explain'], { config });

  expect(stdout).toContain('orders-pulsework-workflow-checkout-DLQ');
  expect(stdout).not.toContain('legacy');
  expect(planApplication(config).topics.get('persistent://public/default/orders')).toBe(orders);
});

it('the AsyncAPI document describes the topics that a workflow publishes to', () => {
  const publishes = [topic('labels', { payload: z.string() })];
  const ship = defineWorkflow({ name: 'ship', version: 1, input: z.string(), publishes, run: async () => '' });
  const config = { workflows: { store: memoryWorkflowStore(), definitions: [ship] } };

  expect(asyncApiDocument(config, { title: 'Shipping', version: '1' })).toMatchObject({
    channels: { labels: { address: 'persistent://public/default/labels' } },
    operations: { 'ship.send.labels': { action: 'send', channel: { $ref: '#/channels/labels' } } },
    components: { messages: { labels: { payload: { type: 'string' } } } },
  });
});
