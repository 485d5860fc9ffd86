// A rolling deploy removes `retryTopic` while retries wait, on a real broker and with both clients.
import { randomUUID } from 'node:crypto';
import { Runtime, defineHandler, retryAfter, success, topic, type Transport } from 'pulsework';
import { pulsar as official } from 'pulsework/pulsar';
import { wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { runProgram } from '../../support/process/run-node.js';
import { test } from '../../support/pulsar-client/addon-test.js';
import { SILENT } from '../../support/pulsar-client/message-kit.js';
import { PATIENT } from '../../support/pulsar-client/observed-transport.js';

const orders = topic<string>('orders');
const ORDERS = ['A', 'B', 'C', 'D'];

function shop(namespace: string, connect: () => Transport) {
  const tried: string[] = [];
  const charged: string[] = [];
  const start = async (retryTopic: boolean | string) => {
    const charge = defineHandler({
      name: 'charge',
      subscription: 'billing',
      source: orders,
      retryTopic,
      handle: ({ payload, attempt }) =>
        attempt === 1 ? (tried.push(payload), retryAfter(2_000)) : (charged.push(payload), success()),
    });
    const runtime = await Runtime.start({ transport: connect(), namespace, logger: SILENT, handlers: [charge] });
    onTestFinished(async () => {
      await runtime.close();
    });
    return runtime;
  };
  return { tried, charged, start };
}

for (const client of ['wire', 'pulsar'] as const) {
  for (const retryTopic of [true, 'billing.retries']) {
    test(`${client}() finishes the retries of a removed retryTopic: ${retryTopic}`, async ({ pulsar, module }) => {
      const { serviceUrl } = pulsar;
      const namespace = `public/retries-${randomUUID()}`;
      await pulsar.admin.createNamespace(namespace);
      const { tried, charged, start } = shop(namespace, () =>
        client === 'wire' ? wire({ serviceUrl }) : official({ serviceUrl, module }),
      );
      const inspector = wire({ serviceUrl });
      onTestFinished(() => inspector.close());
      const old = await start(retryTopic);
      if (retryTopic !== true) {
        await expect
          .poll(
            () => inspector.backlogOf(`persistent://${namespace}/pulsework-index-billing-RETRY`, 'billing'),
            PATIENT,
          )
          .toBe(1);
      }
      await Promise.all(ORDERS.map((id) => old.publisher(orders).publish(id)));
      await expect.poll(() => tried, PATIENT).toHaveLength(ORDERS.length);
      await old.drain();
      await start(false);

      await expect.poll(() => [...new Set(charged)].toSorted(), PATIENT).toEqual(ORDERS);
    });
  }

  test(`${client}() looks for retries without creating a topic or logging a warning`, async ({ pulsar, module }) => {
    // oxlint-disable-next-line no-unused-expressions -- naming the fixture skips the test if the addon is not built
    module;
    const namespace = `public/retries-${randomUUID()}`;
    await pulsar.admin.createNamespace(namespace);

    const { stdout, stderr, exit } = await runProgram('test/support/pulsar-client/retry-lookup-program.ts', {
      args: [client, pulsar.serviceUrl, namespace],
    });

    expect(exit, stderr).toBe(0);
    expect(JSON.parse(stdout)).toEqual({ backlog: 0, retryTopics: [], warnings: [] });
  });
}
