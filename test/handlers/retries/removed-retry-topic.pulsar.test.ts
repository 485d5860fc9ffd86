// A rolling deploy removes `retryTopic` while retries wait, on a real broker and with both clients.
import { randomUUID } from 'node:crypto';
import { Runtime, defineHandler, retryAfter, success, topic, type Transport } from 'pulsework';
import { pulsar as official } from 'pulsework/pulsar';
import { wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { test } from '../../support/pulsar-client/addon-test.js';
import { PATIENT } from '../../support/pulsar-client/observed-transport.js';

const orders = topic<string>('orders');
const ORDERS = ['A', 'B', 'C', 'D'];

function shop(namespace: string, connect: () => Transport) {
  const tried: string[] = [];
  const charged: string[] = [];
  const warnings: string[] = [];
  const warn = (message: string) => void warnings.push(message);
  const start = async (retryTopic: boolean | string) => {
    const charge = defineHandler({
      name: 'charge',
      subscription: 'billing',
      source: orders,
      retryTopic,
      handle: ({ payload, attempt }) =>
        attempt === 1 ? (tried.push(payload), retryAfter(2_000)) : (charged.push(payload), success()),
    });
    const logger = { debug() {}, info() {}, warn, error: warn };
    const runtime = await Runtime.start({ transport: connect(), namespace, logger, handlers: [charge] });
    onTestFinished(async () => void (await runtime.close()));
    return runtime;
  };
  return { tried, charged, warnings, start };
}

for (const client of ['wire', 'pulsar'] as const) {
  for (const retryTopic of [true, 'billing.retries'])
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
      if (retryTopic !== true)
        await expect
          .poll(
            () => inspector.backlogOf(`persistent://${namespace}/pulsework-index-billing-RETRY`, 'billing'),
            PATIENT,
          )
          .toBe(1);
      await Promise.all(ORDERS.map((id) => old.publisher(orders).publish(id)));
      await expect.poll(() => tried, PATIENT).toHaveLength(ORDERS.length);
      await old.drain();
      await start(false);

      await expect.poll(() => [...new Set(charged)].toSorted(), PATIENT).toEqual(ORDERS);
    }, 120_000);

  test(`${client}() looks for retries without creating a topic or logging a warning`, async ({ pulsar, module }) => {
    const { serviceUrl } = pulsar;
    const namespace = `public/retries-${randomUUID()}`;
    await pulsar.admin.createNamespace(namespace);
    const transport = client === 'wire' ? wire({ serviceUrl }) : official({ serviceUrl, module });
    const { warnings, start } = shop(namespace, () => transport);
    await start(false);
    const inspector = wire({ serviceUrl });
    onTestFinished(() => inspector.close());

    expect(await transport.backlogOf(`persistent://${namespace}/orders-billing-RETRY`, 'billing')).toBe(0);
    expect((await inspector.listTopics(namespace)).filter((name) => name.endsWith('RETRY'))).toEqual([]);
    expect(warnings).toEqual([]);
  });
}
