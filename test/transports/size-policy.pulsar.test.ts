// Batches on a topic whose maxMessageSize policy is lower than the broker's limit.
import { expect } from 'vitest';
import { WireClient } from '../../src/wire.js';
import { closedAfterTest } from '../support/closed-after-test.js';
import { names, receive, texts } from '../support/received.js';
import { test } from '../support/servers/real-pulsar/integration-test.js';

const message = (text: string, bytes: number) => ({ payload: Buffer.from(text.padEnd(bytes)), properties: {} });
const outcomeOf = (receipt: Promise<unknown>) =>
  receipt.then(
    () => 'stored',
    (error: unknown) => (error as { code: string }).code,
  );

test.for([false, true])(
  'only the oversized message fails, and the others are stored once and in order (byKey: %s)',
  async (byKey, { pulsar }) => {
    const topic = await pulsar.admin.newTopicWithPolicy('deduplication', true);
    const client = closedAfterTest(new WireClient({ serviceUrl: pulsar.serviceUrl }));
    const prober = await client.publisher(topic);
    await pulsar.admin.topicPolicy(topic, 'maxMessageSize', 50_000);
    await expect.poll(() => outcomeOf(prober.publish(message('probe', 60_000)))).toBe('MESSAGE_TOO_LARGE');
    const consumer = await client.subscribe({ topics: [topic], subscription: 's', initialPosition: 'latest' });
    const publisher = await client.publisher(topic, { batching: { byKey } });
    const sent = names(400);

    const outcomes = await Promise.all(
      sent.map((text, at) => outcomeOf(publisher.publish(message(text, at === 7 ? 60_000 : 1_000)))),
    );

    expect(outcomes).toEqual(sent.map((_, at) => (at === 7 ? 'MESSAGE_TOO_LARGE' : 'stored')));
    expect(texts(await receive(consumer, 399)).map((text) => text.trim())).toEqual(sent.toSpliced(7, 1));
  },
);
