// A producer whose partitioned topic is deleted, on a real broker that creates topics automatically.
import { expect } from 'vitest';
import { WireClient } from '../../src/wire.js';
import { closedAfterTest } from '../support/closed-after-test.js';
import { test } from '../support/servers/real-pulsar/integration-test.js';

const message = { payload: Buffer.from('1'), properties: {} };

test('a producer does not recreate the partitions of a deleted topic, and resumes when the topic is back', async ({
  pulsar,
  proxy,
}) => {
  const name = pulsar.newTopic();
  await pulsar.admin.createPartitionedTopic(name, 2);
  const client = closedAfterTest(new WireClient({ serviceUrl: proxy.serviceUrl }));
  const publisher = await client.publisher(name, { sendTimeoutMs: 3_000 });
  const publishes = () =>
    publisher.publish(message).then(
      () => true,
      () => false,
    );

  // The broker deletes the partitions before the topic. A producer that reconnects in between still finds the topic.
  proxy.freeze();
  await pulsar.admin.call('DELETE', `/${name.replace('://', '/')}/partitions?force=true`);
  proxy.heal();
  expect(await Promise.all([publishes(), publishes()])).toEqual([false, false]);

  await pulsar.admin.createPartitionedTopic(name, 2);
  await expect.poll(publishes).toBe(true);
});
