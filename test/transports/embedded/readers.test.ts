import { expect, it, vi } from 'vitest';
import { NEVER, TOPIC, TestTransport, next, text } from './transport-kit.js';

it('a reader does not continue from the subscription that a killed reader left under the same name', async () => {
  const test = new TestTransport();
  await test.subscribe();
  await test.publish(['a', 'b']);
  const killed = await test.subscribe({ subscription: 'pulsework-reader-same', type: 'exclusive' });
  await killed.acknowledge([(await next(killed)).id]);
  await killed.close();
  vi.spyOn(test.broker, 'newProducerName').mockReturnValue('same');

  const reader = await test.transport.reader(TOPIC, 'earliest');

  expect(text(await reader.read(NEVER))).toBe('a');
});

it.each([0, 2])('a reader of a new topic with %i partitions leaves no subscription behind', async (partitions) => {
  const test = new TestTransport();
  if (partitions > 0) test.broker.createPartitionedTopic(TOPIC, partitions);
  const reader = await test.transport.reader(TOPIC, 'earliest');
  await test.publish(['a']);

  expect(text(await reader.read(NEVER))).toBe('a');
  await reader.close();
  expect(test.broker.stats(TOPIC).subscriptions.size).toBe(0);
});

it('closing a reader does not create its deleted topic again', async () => {
  const test = new TestTransport();
  const reader = await test.transport.reader(TOPIC, 'earliest');
  test.broker.deleteTopic(TOPIC, { force: true });

  await reader.close();

  expect(test.broker.hasTopic(TOPIC)).toBe(false);
});
