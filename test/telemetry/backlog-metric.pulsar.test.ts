// The backlog metric on a real broker.
import { Runtime, defineHandler, success, topic } from 'pulsework';
import { openTelemetry } from 'pulsework/otel';
import { wire } from 'pulsework/wire';
import { expect } from 'vitest';
import { closedAfterTest } from '../support/closed-after-test.js';
import { OtelSdk } from '../support/fixtures/otel-sdk.js';
import { test } from '../support/servers/real-pulsar/integration-test.js';

test('each worker reports the backlog of all partitions of its subscription', async ({ pulsar }) => {
  const orders = topic<number>(pulsar.newTopic('backlog'));
  await pulsar.admin.createPartitionedTopic(orders.name, 3);
  const handlers = [
    defineHandler({
      name: 'charge',
      source: orders,
      subscription: 'billing',
      retryTopic: true,
      handle: () => success(),
    }),
  ];
  const sdks = [new OtelSdk(), new OtelSdk()];
  const workers: Runtime[] = [];
  for (const { meterProvider } of sdks) {
    const transport = wire({ serviceUrl: pulsar.serviceUrl });
    const worker = closedAfterTest(
      await Runtime.start({ transport, handlers, telemetry: openTelemetry({ meterProvider }) }),
    );
    worker.subscription('billing', orders.name).pause();
    workers.push(worker);
  }

  for (let n = 0; n < 30; n++) await workers[0]?.publisher(orders).publish(n, { key: `key-${n}` });

  for (const sdk of sdks) {
    await expect
      .poll(async () => (await sdk.points()).get('pulsework.subscription.backlog'))
      .toMatchObject([{ value: 30 }]);
  }
});
