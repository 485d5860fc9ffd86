// Which topics the wire client reads and writes on a real broker while topics and partitions come and go.
import { randomUUID } from 'node:crypto';
import { expect } from 'vitest';
import { WireClient } from '../../../src/wire.js';
import { eventually, receive, texts } from '../../support/received.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';
import { SharedPulsar } from '../../support/servers/real-pulsar/shared-pulsar.js';
import { closedAfterTest } from '../../support/closed-after-test.js';

function clientOf({ serviceUrl }: SharedPulsar): WireClient {
  return closedAfterTest(new WireClient({ serviceUrl, requestTimeoutMs: 120_000, operationTimeoutMs: 240_000 }));
}

async function newNamespace({ admin }: SharedPulsar): Promise<string> {
  const namespace = `public/topics-${randomUUID().slice(0, 8)}`;
  await admin.createNamespace(namespace);
  // By default, the broker deletes a topic that has had no subscription or producer for a minute.
  await admin.call('POST', `/namespaces/${namespace}/inactiveTopicPolicies`, {
    inactiveTopicDeleteMode: 'delete_when_no_subscriptions',
    maxInactiveDurationSeconds: 3_600,
    deleteWhileInactive: false,
  });
  return namespace;
}

/** Publishes one message to each topic, which makes it; a few at a time. */
async function publishToEach(client: WireClient, topics: readonly string[], text?: string): Promise<void> {
  const left = [...topics];
  const work = async (): Promise<void> => {
    for (let topic = left.pop(); topic !== undefined; topic = left.pop()) {
      const publisher = await client.publisher(topic);
      if (text !== undefined) {
        await publisher.publish({ payload: Buffer.from(text), properties: {} }, publisher.nextSequenceId());
      }
      await publisher.close();
    }
  };
  await Promise.all(Array.from({ length: 40 }, work));
}

test('a pattern consumer reads 1,000 existing topics and 50 that are created later', async ({ startBroker }) => {
  // On the shared broker, this load would delay the requests of other tests by many seconds.
  const pulsar = new SharedPulsar(await startBroker({ proxies: 0 }));
  const namespace = await newNamespace(pulsar);
  const topics = (name: string, count: number): string[] =>
    Array.from({ length: count }, (_, index) => `persistent://${namespace}/${name}-${index}`);
  const publishing = clientOf(pulsar);
  await publishToEach(publishing, [...topics('orders', 1_000), ...topics('other', 5)]);

  const consumer = await clientOf(pulsar).subscribe({ pattern: `${namespace}/orders-.*`, subscription: 's' });
  expect(new Set(consumer.topics())).toEqual(new Set(topics('orders', 1_000)));
  const late = topics('orders-late', 50);
  await publishToEach(publishing, [...late, ...topics('other-late', 5)], 'late');
  const old = topics('orders', 1_000).filter((_, index) => index % 50 === 0);
  await publishToEach(publishing, old, 'old');

  const received = await receive(consumer, 70);
  await consumer.acknowledge(received.map(({ id }) => id));
  expect(received.map(({ id }) => id.topic).sort()).toEqual([...late, ...old].sort());
  await pulsar.admin.deleteTopic(late[7]!);
  const left = await eventually(
    () => Promise.resolve(consumer.topics()),
    (now) => now.length === 1_049,
  );
  expect(left).toHaveLength(1_049);
  expect(left).not.toContain(late[7]);
  await consumer.close();
  await publishing.close();
}, 600_000);

test("a consumer finds new topics even if its topic pattern exceeds the broker's pattern length limit", async ({
  pulsar,
}) => {
  const namespace = await newNamespace(pulsar);
  const name = 'a-name-that-alone-is-longer-than-fifty-characters-of-a-pattern';
  const topics = [0, 1].map((index) => `persistent://${namespace}/${name}-${index}`);
  await publishToEach(clientOf(pulsar), topics.slice(0, 1), 'first');
  await publishToEach(clientOf(pulsar), [`persistent://${namespace}/other`], 'other');
  const consumer = await clientOf(pulsar).subscribe({
    pattern: `${namespace}/${name}-.*`,
    subscription: 's',
    patternUpdateMs: 300,
  });

  await publishToEach(clientOf(pulsar), topics.slice(1), 'second');

  expect(texts(await receive(consumer, 2)).toSorted()).toEqual(['first', 'second']);
});
