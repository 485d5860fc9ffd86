// The routes of the Dead letters view, on the embedded broker.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  Runtime,
  bytesCodec,
  poison,
  success,
  topic,
  type Codec,
  type Logger,
  type Outcome,
  type Plugin,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded, type EmbeddedBroker } from 'pulsework/embedded';
import { rateLimit } from 'pulsework/plugins';
import { jsonSchemaCodec, keyValueCodec, stringCodec } from 'pulsework/schemas';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { wire } from 'pulsework/wire';
import { WorkflowClient, Workflows, defineWorkflow, memoryWorkflowStore, startOn } from 'pulsework/workflow';
import { beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { DashboardPlugin } from '../../../src/tools/dashboard/dashboard-plugin.js';
import type { LettersResponse } from '../../../src/tools/dashboard/routes/dead-letters.js';
import { serveBroker } from '../../../src/pulsar/server/broker-server.js';
import type { GroupPage } from '../../../src/tools/operations/dead-letters/browsing/types.js';
import { DeadLetterWorld, listAll, numbersOf, until } from '../../support/fixtures/dead-letter-world.js';
import { LETTER_DASHBOARD_CASES } from '../../support/fixtures/letter-dashboard-cases.js';
import { LetterDashboard, storeLetter } from '../../support/fixtures/letter-dashboard.js';

const checkout = defineWorkflow({
  name: 'checkout',
  version: 1,
  input: z.string(),
  triggers: [startOn(topic('carts', { payload: z.string() }), { id: ({ payload }) => payload })],
  run: async (_, id) => `shipped ${id}`,
});

let broker: EmbeddedBroker;
let world: DeadLetterWorld;

beforeEach(() => {
  broker = embedded().broker;
  world = new DeadLetterWorld(() => embedded({ broker }));
});

it.each(LETTER_DASHBOARD_CASES)('%s', (_, run) => run(world));

const users = jsonSchemaCodec(z.object({ id: z.int(), nick: z.string().optional() }), { name: 'User' });

it.each([
  ['record', users, (id: number) => ({ id })],
  ['pair', keyValueCodec(stringCodec, users), (id: number) => ({ key: 'k', value: { id } })],
])('a dead letter with a JSON %s is shown and edited without adding null fields', async (_, codec: Codec, valueOf) => {
  const source = topic(world.source, { codec });
  const view = await LetterDashboard.start(world, { handlers: [world.handler({ source })] });
  world.outcome = () => poison('declined');
  await view.runtime.publisher(source).publish(valueOf(1));
  const { id, payload } = await view.find('declined');
  world.outcome = () => success();

  expect(JSON.parse(payload.text)).toEqual(valueOf(1));
  await view.run({ action: 'redrive', id, payload: payload.text.replace('1', '2') });

  expect(world.runs.at(-1)?.payload).toEqual(valueOf(2));
});

it('a redrive to an ordered handler runs only once the operator allows the reordering', async () => {
  const view = await LetterDashboard.start(world, {
    handlers: [world.handler({ type: 'key-shared', ordering: 'key' })],
  });
  world.outcome = () => poison('declined');
  await view.runtime.publisher(topic(world.source)).publish({ n: 1 }, { key: 'k' });
  const job = await view.count({ action: 'redrive', id: (await view.find('declined')).id });
  world.outcome = () => success();

  expect(job.counted).toMatchObject({ selected: 1, reordered: 1 });
  await expect(view.confirm(job)).rejects.toThrow(/^409 .*later messages/);
  const done = await view.settled(await view.confirm(job, { allowReordering: true }));
  expect(done.progress).toMatchObject({ completed: 1 });
});

it('the dashboard scans a dead letter topic once and leaves no subscription behind', async () => {
  const transport = world.transport();
  const subscribe = vi.spyOn(transport, 'subscribe');
  const view = await LetterDashboard.start(world, { transport });
  await world.store(600);
  await Promise.all([view.groups(600), view.groups(600)]);
  await world.store(5, { batching: true });
  await view.groups(605);
  await storeLetter(world, 'newest', '{}');
  await view.find('newest');
  const { items, total } = await view.call<LettersResponse>('letters?offset=248&limit=4');
  expect([total, ...items.map(({ key }) => key)]).toEqual([606, 'k248', 'k249', 'k250', 'k251']);
  const scans = subscribe.mock.calls.filter(
    ([{ topics, adaptivePrefetch }]) => topics[0] === world.queue && adaptivePrefetch,
  ).length;
  expect(scans).toBe(1);
  expect([...broker.stats(world.queue).subscriptions.keys()]).toEqual(['billing']);
});

it('the dashboard stops listing a dead letter that was purged elsewhere, even if new dead letters arrived meanwhile', async () => {
  const view = await LetterDashboard.start(world);
  await world.store(2);
  await view.groups(2);
  await world.letters().purge({ key: 'k1' });
  for (const key of ['a', 'b']) await storeLetter(world, key, '{}');

  expect((await view.groups(3)).items.map(({ fingerprint }) => fingerprint)).toEqual(['unknown', 'even']);
});

it("a redrive uses the worker's plugin instances and neither restarts nor closes them", async () => {
  const hooks = () => ({ onStart: vi.fn(), onSettled: vi.fn(), onDrain: vi.fn(), onClose: vi.fn() });
  const shared = hooks();
  const attached = hooks();
  const telemetry = hooks();
  @Handler({ subscription: 'billing', plugins: [{ name: 'attached', ...attached }] })
  class Billing {
    @Subscribe('orders')
    charge(): Outcome {
      return success();
    }
  }
  const resolve = { resolve: vi.fn(() => new Billing()), close: vi.fn() };
  const logger = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };
  const plugins: Plugin[] = [Object.freeze({ name: 'shared', ...shared }), rateLimit({ perSecond: 1_000 })];
  const view = await LetterDashboard.start(world, { handlers: [Billing], plugins, telemetry, resolve, logger });
  await world.store(1);

  await view.run({ action: 'redrive', id: (await view.find('k0')).id });
  await view.runtime.publisher(topic('orders')).publish({});

  await until(() => shared.onSettled.mock.calls.length === 2);
  const calls = [shared, attached, telemetry, resolve].map((each) =>
    Object.values(each)
      .map(({ mock }) => mock.calls.length)
      .join(),
  );
  expect(calls).toEqual(['1,2,0,0', '1,2,0,0', '1,2,0,0', '1,0']);
  expect(logger.info.mock.calls.map(([line]) => String(line))).not.toContain('runtime closed');
  expect(logger.info).toHaveBeenCalledWith('dead letter redrive ended', expect.objectContaining({ completed: 1 }));
});

it('a shutdown during a redrive lets the running handler finish and leaves the other dead letters on their topic', async () => {
  const view = await LetterDashboard.start(world);
  await world.store(3);
  const group = (await view.groups(3)).items[0]?.id;
  let finish: ((outcome: Outcome) => void) | undefined;
  world.outcome = () => new Promise((resolve) => (finish = resolve));
  await view.confirm(await view.count({ action: 'redrive', group }), { ratePerSecond: 0.001 });
  await until(() => finish !== undefined);
  await expect(view.count({ action: 'purge', group })).rejects.toThrow(/409.*wait for it or cancel it/);

  const drained = view.runtime.drain();
  broker.clock.setTimer(800, () => finish?.(success()));
  await drained;

  expect(numbersOf(await listAll(world.letters()))).toEqual([1, 2]);
});

it('a redrive of an edited JSON payload does not round large integers or long decimals', async () => {
  const reader = world.handler({
    name: 'audit',
    subscription: 'audit',
    source: topic(`${world.source}-billing-RETRY`, { codec: bytesCodec }),
  });
  await LetterDashboard.start(world, { handlers: [reader] });
  const view = await LetterDashboard.start(world, { handlers: [world.handler({ retryTopic: true })] });
  await storeLetter(world, 'long', '{"n":1,"id":9223372036854775807,"price":0.12345678901234567890,"s":"a, {b}"}');
  const { id, payload } = await view.find('long');

  await view.run({ action: 'redrive', id, payload: payload.text.replace('"n": 1', '"n": 2') });

  const copy = (): unknown => world.runs.find(({ handler }) => handler === 'audit')?.payload;
  await until(() => copy() !== undefined);
  expect(Buffer.from(copy() as Uint8Array).toString()).toBe(
    '{\n  "n": 2,\n  "id": 9223372036854775807,\n  "price": 0.12345678901234567890,\n  "s": "a, {b}"\n}',
  );
});

it.each([
  ['redacted', '{"token":"secret-1"}'],
  ['redacted', '{"token":"\\u0073ecret-1"}'],
  ['redacted', '{"pin": 1234}'],
  ['redacted', '{"token":"secret-1","token":""}'],
  ['redacted', Buffer.from('\xffsecret-1', 'latin1')],
  ['larger than', JSON.stringify('x'.repeat(70_000))],
  ['binary', Buffer.from([0xff, 0])],
])('a dead letter cannot be edited when the reason is "%s" (%#)', async (reason, payload) => {
  const view = await LetterDashboard.start(world, {
    handlers: [world.handler({ redact: [/secret-\d/, /"pin":\d+/] })],
  });
  await storeLetter(world, 'key secret-2', payload, {
    auth: 'secret-3',
    'pulsework-reason': 'secret-4',
    'pulsework-stack': 'secret-5',
  });
  const letter = await view.find('key');

  expect(JSON.stringify([letter, await view.groups(1), await view.call('letters')])).not.toMatch(/ecret|: 1234/);
  expect(await view.call('letters?search=secret')).toMatchObject({ total: 0 });
  expect(letter.editing).toEqual({ lockedBecause: expect.stringContaining(reason) });
  await expect(view.count({ action: 'redrive', id: letter.id, payload: '{}' })).rejects.toThrow(reason);
});

it('purging the group of dead letters that belong to no handler does not delete the other groups', async () => {
  const view = await LetterDashboard.start(world);
  await storeLetter(world, 'ours', '{}');
  await storeLetter(world, 'foreign', '{}', { REAL_SUBSCRIPTION: 'other' });
  const group = (await view.groups(2)).items.find(({ handler }) => handler === undefined)?.id;

  await view.run({ action: 'purge', group });

  expect(await listAll(world.letters())).toMatchObject([{ key: 'ours' }]);
});

it('the dashboard API rejects a redrive or purge that selects no dead letters, and refuses to confirm a cancelled redrive', async () => {
  const view = await LetterDashboard.start(world);
  await world.store(1);
  const counted = await view.count({ action: 'redrive', id: (await view.find('k0')).id });

  await expect(view.count({ action: 'purge' })).rejects.toThrow('400');
  await expect(view.count({ action: 'purge', group: 'missing' })).rejects.toThrow('409');
  await expect(view.confirm(counted, { ratePerSecond: -1 })).rejects.toThrow('400');
  await view.call('cancel', { change: counted.id });
  await expect(view.confirm(counted)).rejects.toThrow('409');
});

it('the dashboard does not attach to a dead letter subscription that a handler consumes', async () => {
  const handlers = [world.handler(), world.handler({ name: 'alert', source: world.queue })];
  const view = await LetterDashboard.start(world, { handlers });

  const { status } = await view.waitFor<GroupPage>('groups', (page) => page.status.problems.length > 0);

  expect(status.problems).toEqual([expect.stringContaining('handler "alert" consumes its subscription')]);
});

it("redriving a dead-lettered workflow trigger with a corrected payload starts the workflow in the worker's in-memory store", async () => {
  const view = await LetterDashboard.start(world);
  const workflows = await Workflows.start({
    runtime: view.runtime,
    store: memoryWorkflowStore(),
    definitions: [checkout],
  });
  await view.runtime.publisher(topic('carts')).publish(7, { key: 'cart' });

  await view.run({ action: 'redrive', id: (await view.find('cart')).id, payload: '"A-1"' });

  expect(await workflows.handle(checkout, 'A-1').result()).toBe('shipped A-1');
});

it('a standalone dashboard redrives dead letters without closing the workflow store', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-letters-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const store = sqliteWorkflowStore({ path: join(folder, 'workflows.db') });
  const plugins = [rateLimit({ perSecond: 1_000, handlers: ['charge'] })];
  const config = { handlers: [world.handler()], workflows: { store, definitions: [checkout] }, plugins };
  const plugin = new DashboardPlugin({ port: 0 }, { config, announce: () => undefined });
  const runtime = await Runtime.start({ transport: world.transport(), handlers: [], plugins: [plugin] });
  onTestFinished(async () => {
    await runtime.close();
  });
  await WorkflowClient.connect({ runtime, store, contracts: [checkout] });
  const close = vi.spyOn(store, 'close');
  const queue = 'carts-pulsework-workflow-checkout-DLQ';
  broker.createSubscription(queue, 'pulsework-workflow-checkout');
  await runtime.publisher(topic(queue)).publish('A-1', { key: 'cart' });
  await world.store(1);
  const view = new LetterDashboard(plugin, runtime);

  for (const key of ['cart', 'k0']) {
    const { error, progress } = await view.run({ action: 'redrive', id: (await view.find(key)).id });
    expect([error, progress?.completed]).toEqual([undefined, 1]);
  }

  expect(close).not.toHaveBeenCalled();
});

it('the dashboard still shows the dead letters it has read, and reports a problem, when the broker goes down', async () => {
  const server = await serveBroker(broker);
  onTestFinished(() => server.close());
  const view = await LetterDashboard.start(world, { transport: wire({ serviceUrl: server.serviceUrl }) });
  await world.store(2);
  await view.groups(2);
  await storeLetter(world, 'newest', '7');
  expect((await view.find('newest')).payload.text).toBe('7');

  await server.close();

  expect(await view.waitFor<GroupPage>('groups', ({ status }) => status.problems.length > 0)).toMatchObject({
    letters: 3,
  });
});

async function twoTopics(logger?: Logger): Promise<{ view: LetterDashboard; left: () => Promise<string[]> }> {
  const handlers = [world.handler(), world.handler({ name: 'mail', subscription: 'mail' })];
  await (await world.fail(handlers, 3)).close();
  const view = await LetterDashboard.start(world, { handlers, logger });
  await view.groups(6);
  const left = async (): Promise<string[]> =>
    (await listAll(world.letters(handlers))).map(({ handler, key }) => `${handler} ${key}`).sort();
  return { view, left };
}

it('a redrive by search covers every topic, but skips dead letters that arrive after the matches were counted', async () => {
  const { view, left } = await twoTopics();
  const counted = await view.count({ action: 'redrive', search: 'K1' });
  await storeLetter(world, 'k1', '{}');

  const { progress } = await view.settled(await view.confirm(counted));

  expect(counted.counted?.reasons).toEqual([{ reason: 'card declined', count: 2, isExample: false }]);
  expect([progress?.completed, numbersOf(world.runs)]).toEqual([2, [1, 1]]);
  expect(await left()).toEqual(['charge k0', 'charge k1', 'charge k2', 'mail k0', 'mail k2']);
});

it('a purge by handler or by selection deletes only the matching dead letters', async () => {
  const { view, left } = await twoTopics();
  const { items } = await view.call<LettersResponse>('letters?search=k0');

  await view.run({ action: 'purge', ids: items.map(({ id }) => id) });
  await view.run({ action: 'purge', handler: 'mail' });

  expect(await left()).toEqual(['charge k1', 'charge k2']);
  await expect(view.count({ action: 'purge', search: '' })).rejects.toThrow('400');
  await expect(view.count({ action: 'purge', ids: [] })).rejects.toThrow('409');
});

it('the log of a purge names the cause, fingerprint and reasons of the deleted dead letters', async () => {
  const logger = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };
  const { view } = await twoTopics(logger);
  const { id: group, fingerprint, handler } = (await view.groups(6)).items[0]!;

  await view.run({ action: 'purge', group });

  const fields = expect.objectContaining({ handler, cause: 'poison', fingerprint, reasons: ['3: card declined'] });
  expect(logger.info).toHaveBeenCalledWith('dashboard change', fields);
  expect(logger.info).toHaveBeenCalledWith('dead letter purge ended', fields);
});
