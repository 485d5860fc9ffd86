// A producer or consumer whose partitioned topic is deleted, on a real broker that creates topics automatically.
import { expect } from 'vitest';
import { systemClock } from '../../src/index.js';
import { WireClient } from '../../src/wire.js';
import { closedAfterTest } from '../support/closed-after-test.js';
import { problemLog } from '../support/problem-log.js';
import { receive, texts } from '../support/received.js';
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

test.for(['producer', 'consumer'])(
  'a %s waits before it recreates a deleted partition, because the topic may be deleted next',
  async (role, { pulsar }) => {
    const name = pulsar.newTopic();
    await pulsar.admin.createPartitionedTopic(name, 1);
    const partition = `${name}-partition-0`;
    const partitionExists = async () =>
      ((await pulsar.admin.call('GET', `/${name.replace('://', '/').replace(/\/[^/]+$/, '')}`)) as string[]).includes(
        partition,
      );
    const stoppedAtMs = systemClock.elapsedMs();
    let elapsedMs = () => stoppedAtMs;
    const { logger, problems } = problemLog();
    const client = closedAfterTest(
      new WireClient({
        serviceUrl: pulsar.serviceUrl,
        clock: { ...systemClock, elapsedMs: () => elapsedMs() },
        reconnectMaxMs: 200,
        logger,
      }),
    );
    const subscribe = () => client.subscribe({ topics: [name], subscription: 's', initialPosition: 'earliest' });
    const publisher = role === 'producer' ? await client.publisher(name) : undefined;
    const consumer = role === 'consumer' ? await subscribe() : undefined;

    await pulsar.admin.deleteTopic(partition);
    await expect.poll(problems).toContain('unless its topic is deleted too');
    expect(await partitionExists()).toBe(false);

    elapsedMs = () => systemClock.elapsedMs() + 5_000;
    await expect.poll(partitionExists).toBe(true);
    await (publisher ?? (await client.publisher(name))).publish(message);
    expect(texts(await receive(consumer ?? (await subscribe()), 1))).toEqual(['1']);
  },
);
