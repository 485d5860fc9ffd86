// Handlers on `segment://` topics of the embedded broker.
import { expect, it, onTestFinished, vi } from 'vitest';
import { MetadataPendingAckStore } from '../../../src/pulsar/broker/transactions/metadata-pending-ack-store.js';
import { defineHandler, minutes, retry, success, topic } from '../../../src/index.js';
import { testRuntime } from '../../../src/testing.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';

const SEGMENT = 'segment://public/default/orders/0000-ffff-0';
const source = topic<number>(SEGMENT);

it('a transactional handler on a segment topic commits through the metadata pending ack store', async () => {
  const append = vi.spyOn(MetadataPendingAckStore.prototype, 'appendIndividual');
  onTestFinished(() => append.mockRestore());
  const invoices = topic<number>('invoices');
  const seen: number[] = [];
  const kit = await testRuntime([
    defineHandler({
      name: 'bill',
      source,
      subscription: 's',
      transactional: true,
      handle: ({ payload }) => success(invoices.message(payload)),
    }),
    defineHandler({
      name: 'read',
      source: invoices,
      subscription: 's',
      handle: ({ payload }) => (seen.push(payload), success()),
    }),
  ]);
  await kit.publish(source, 7);
  await kit.advanceBy(1_000);

  expect([seen, kit.broker.stats(SEGMENT).subscriptions.get('s')?.backlog]).toEqual([[7], 0]);
  expect(append).toHaveBeenCalled();
  await kit.close();
});

it('a handler on a segment topic uses persistent retry and dead letter topics', async () => {
  const world = new World();
  const topics: string[] = [];
  const options = { name: 'h', source, subscription: 's', retryTopic: true, redelivery: { maxDeliveries: 2 } };
  await world.start({
    handlers: [defineHandler({ ...options, handle: (delivery) => (topics.push(delivery.topic), retry()) })],
  });
  await world.publish(SEGMENT, 7);
  await world.clock.advanceBy(minutes(1));

  expect(topics).toEqual([SEGMENT, SEGMENT]);
  expect((await world.deadLetters('orders-0000-ffff-0', 's')).map(payloadOf)).toEqual([7]);
  await world.end();
});
