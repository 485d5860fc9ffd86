// Dead letter operations that are pointed at a topic with unprocessed messages.
import { embedded } from 'pulsework/embedded';
import { expect, it } from 'vitest';
import { DeadLetterWorld, listAll, numbersOf } from '../../support/fixtures/dead-letter-world.js';

async function withBacklog(topic: string, properties = {}) {
  const { broker } = embedded();
  const world = new DeadLetterWorld(() => embedded({ broker }));
  const options = { initialSubscription: 'billing' };
  const publisher = await world.transport().publisher(`persistent://public/default/${topic}`, options);
  await publisher.publish({ payload: Buffer.from('{"n":1}'), properties }, publisher.nextSequenceId());
  const query = { topic, subscription: 'billing' };
  return { world, query, backlog: async () => numbersOf(await listAll(world.letters([]), query)) };
}

it.each(['orders', 'orders-billing-RETRY'])(
  'a purge of %s is rejected because a handler consumes it',
  async (topic) => {
    const { world, query, backlog } = await withBacklog(topic);
    const letters = world.letters([world.handler({ retryTopic: true })]);

    await expect(letters.purge(query)).rejects.toThrow('handler "charge" consumes it');
    await expect(letters.groups({ topic })).rejects.toThrow('is not a dead letter topic');
    expect(await backlog()).toEqual([1]);
  },
);

it.each([
  ['orders', {}],
  ['orders-billing-RETRY', { REAL_TOPIC: 'persistent://public/default/orders' }],
])('a dead letter purge without a config does not delete the unprocessed messages of %s', async (topic, properties) => {
  const { world, query, backlog } = await withBacklog(topic, properties);

  expect(await world.letters([]).purge(query)).toMatchObject({ completed: 0, skipped: 1 });
  expect(await backlog()).toEqual([1]);
});

it.each([
  ['orders-billing-DLQ', {}],
  ['failures', { REAL_TOPIC: 'persistent://public/default/orders' }],
])('a purge without a config deletes the dead letters on %s', async (topic, properties) => {
  const { world, query, backlog } = await withBacklog(topic, properties);

  expect(await world.letters([]).purge(query)).toMatchObject({ completed: 1, skipped: 0 });
  expect(await backlog()).toEqual([]);
});
