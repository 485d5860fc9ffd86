// A whole application on the real addon: its dashboard, and the warning about messages without a key.
import { randomUUID } from 'node:crypto';
import { Runtime, defineHandler, success, topic, type HandlerOptions } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { startApplication } from 'pulsework/operations';
import { pulsar as official } from 'pulsework/pulsar';
import { defineWorkflow, memoryWorkflowStore, signalOn, startOn } from 'pulsework/workflow';
import { expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import { sectionOf, tableRows } from '../../architecture/markdown.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { callApi } from '../../support/dashboard-api.js';
import { problemLog } from '../../support/problem-log.js';
import { test } from '../../support/pulsar-client/addon-test.js';

const WARNING = 'is not ordered';

test.for<{ name: string; options: Pick<HandlerOptions, 'ordering'>; warns: boolean }>([
  { name: 'is reported to a handler with key order', options: { ordering: 'key' }, warns: true },
  { name: 'is normal for a handler without order', options: { ordering: 'none' }, warns: false },
])('a message without a key $name', async ({ options, warns }, { module, pulsar }) => {
  const { logger, problems } = problemLog();
  const source = topic(pulsar.newTopic());
  let isHandled = false;
  const handle = () => ((isHandled = true), success());
  const handlers = [
    defineHandler({ name: 'h', source, subscription: 's', type: 'key-shared', ordering: 'none', handle, ...options }),
  ];
  const transport = official({ module, serviceUrl: pulsar.serviceUrl });
  const runtime = closedAfterTest(await Runtime.start({ transport, handlers, logger }));

  await runtime.publisher(source).publish(1);
  await expect.poll(() => isHandled).toBe(true);

  expect(problems().includes(WARNING)).toBe(warns);
});

test.for([
  { name: 'is normal for a trigger that starts workflows', hasSignal: false },
  { name: 'is reported if the subscription also carries signals', hasSignal: true },
])('a message without a key $name', async ({ hasSignal }, { module, pulsar }) => {
  const { logger, problems } = problemLog();
  const receipts = topic(pulsar.newTopic(), { payload: z.string() });
  let hasRun = false;
  const shipping = defineWorkflow({
    name: `shipping-${randomUUID()}`,
    version: 1,
    input: z.string(),
    signals: { paid: z.string() },
    triggers: [
      startOn(receipts, { id: ({ payload }) => payload }),
      ...(hasSignal ? [signalOn(receipts, { signal: 'paid', id: ({ payload }) => payload })] : []),
    ],
    run: (flow) => flow.step('ship', () => (hasRun = true)),
  });
  const workflows = { store: memoryWorkflowStore(), definitions: [shipping] };
  const { runtime } = await startApplication(
    { workflows, logger },
    official({ module, serviceUrl: pulsar.serviceUrl }),
  );
  onTestFinished(async () => {
    await runtime.drain();
  });

  await runtime.publisher(receipts).publish('A-1');
  await expect.poll(() => hasRun).toBe(true);

  expect(problems().includes(WARNING)).toBe(hasSignal);
});

test("the guide lists the dashboard's pages that need status", async ({ module, pulsar }) => {
  const plugin = dashboard({ port: 0 });
  const source = topic(pulsar.newTopic());
  const handlers = [defineHandler({ name: 'h', source, subscription: 's', handle: () => success() })];
  const idle = defineWorkflow({ name: `idle-${randomUUID()}`, version: 1, input: z.string(), run: async () => null });
  const workflows = { store: memoryWorkflowStore(), definitions: [idle] };
  const config = { handlers, workflows, plugins: [plugin], logger: problemLog().logger };
  const { runtime } = await startApplication(config, official({ module, serviceUrl: pulsar.serviceUrl }));
  onTestFinished(async () => {
    await runtime.drain();
  });
  const routeByPage = {
    Overview: 'overview',
    Workers: 'workers',
    'Dead letters': 'dead-letters/groups',
    Messages: 'messages?term=A-1',
    Workflows: 'workflows',
    Schedules: 'schedules',
  };
  const rows = tableRows(sectionOf('docs/guides/integrations/official-client.md', 'Limits'));
  const listed = rows.find(([area]) => area === 'Dashboard pages without `status`')?.[1] ?? '';

  for (const [page, route] of Object.entries(routeByPage)) {
    const { status, body } = await callApi(plugin, route);
    expect(listed.includes(page), `${page}: ${JSON.stringify(body)}`).toBe(status !== 200);
  }
});
