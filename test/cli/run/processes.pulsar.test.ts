// One config with routes, a table, a broadcast and a workflow, divided among processes on a real broker.
import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { consoleLogger, defineHandler, retryAfter, success, table, topic, type Delivery } from 'pulsework';
import { provision, rehearse, startApplication, type PulseworkConfig } from 'pulsework/operations';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { wire } from 'pulsework/wire';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import { runCli } from '../../support/fixtures/run-cli.js';
import { PATIENCE_MS } from '../../support/received.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';

const PATIENTLY = { timeout: PATIENCE_MS };
const IDS = Array.from({ length: 12 }, (_, index) => `order-${index}`);
const Event = z.object({ type: z.enum(['created', 'paid', 'refunded']), id: z.string() });
const events = topic('events', { payload: Event });
const priceChanges = topic('prices', { payload: z.int() });

test('processes divide the routes, a broadcast and a workflow, and the tools cover them all', async ({ pulsar }) => {
  const namespace = `public/processes-${randomUUID()}`;
  await pulsar.admin.createNamespace(namespace);
  await pulsar.admin.call('PUT', `/persistent/${namespace}/events/partitions`, 2);
  const dir = mkdtempSync(join(tmpdir(), 'pulsework-processes-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const { serviceUrl, address } = pulsar;
  const connect = () => {
    const transport = wire({ serviceUrl, adminUrl: address.adminUrl, operationTimeoutMs: PATIENCE_MS });
    onTestFinished(() => transport.close());
    return transport;
  };
  const histories = new Map(IDS.map((id) => [id, [] as string[]]));
  const pushes: string[] = [];
  const configOf = (process: string, only?: string[]): PulseworkConfig => {
    const prices = table(priceChanges);
    const record = ({ payload }: Delivery<{ id: string }>, what: string) => {
      histories.get(payload.id)!.push(`${process} ${what}`);
      return success();
    };
    const routed = { name: 'orders', source: events, subscription: 'billing', tables: [prices] };
    const shared = { ...routed, type: 'key-shared', ordering: 'key' } as const;
    const ship = defineWorkflow({
      name: 'ship',
      version: 1,
      input: z.string(),
      run: (flow) => flow.step('pack', () => process),
    });
    const handlers = [
      defineHandler({
        ...shared,
        when: { type: 'created' },
        handle: (event) => (event.attempt === 1 ? retryAfter(50) : record(event, 'opened')),
      }),
      defineHandler({
        ...shared,
        when: { type: 'paid' },
        handle: (event) => record(event, `booked ${prices.get('tea')}`),
      }),
      defineHandler({
        ...{ name: 'push', source: events, subscription: 'sockets', type: 'broadcast', unmatched: 'skip' },
        when: { type: 'paid' },
        handle: ({ payload }) => {
          pushes.push(`${process} ${payload.id}`);
          return success();
        },
      }),
    ];
    const workflows = { store: sqliteWorkflowStore({ path: join(dir, 'workflows.db') }), definitions: [ship] };
    return { namespace, status: true, logger: consoleLogger({ level: 'silent' }), handlers, workflows, only };
  };
  const start = async (process: string, only: string[]) => {
    const application = await startApplication(configOf(process, only), connect());
    onTestFinished(async () => {
      await application.runtime.close();
    });
    return application;
  };
  const env = { PULSAR_URL: serviceUrl, PULSAR_ADMIN_URL: address.adminUrl };
  const run = (...args: string[]) => runCli(args, { env, config: configOf('cli', []) });

  await provision(configOf('cli', []), connect());
  const api = await start('api', ['push']);
  await api.runtime.publisher(priceChanges).publish(250, { key: 'tea' });
  await Promise.all([start('billing', ['orders']), start('billing', ['orders', 'push'])]);
  expect(await run('status', '--strict')).toMatchObject({ code: 1, stdout: expect.stringContaining('ship') });
  await start('shipping', ['ship']);

  const publisher = api.runtime.publisher(events);
  for (const type of ['created', 'paid'] as const) {
    await Promise.all(IDS.map((id) => publisher.publish({ type, id }, { key: id })));
  }
  const shipment = await api.workflows!.start('ship', { id: 'A-1', input: 'A-1' });
  expect(await shipment.result()).toBe('shipping');
  await expect
    .poll(() => [...histories.values()], PATIENTLY)
    .toEqual(IDS.map(() => ['billing opened', 'billing booked 250']));
  await expect
    .poll(() => pushes.toSorted(), PATIENTLY)
    .toEqual(IDS.flatMap((id) => [`api ${id}`, `billing ${id}`]).toSorted());
  expect(await run('status', '--strict')).toMatchObject({ code: 0 });
  expect((await run('doctor')).stdout).toContain('"refunded"');

  // The two billing workers share no subscription with this release.
  const withoutHandlers = await rehearse({ ...configOf('cli'), handlers: [] }, connect());
  expect(withoutHandlers.findings).toContainEqual(
    expect.objectContaining({ message: expect.stringContaining('subscription "billing"') }),
  );

  await publisher.publish({ type: 'refunded', id: 'order-0' }, { key: 'order-0' });
  await expect.poll(async () => (await run('dead-letters', 'list')).stdout, PATIENTLY).toContain('refunded');
});
