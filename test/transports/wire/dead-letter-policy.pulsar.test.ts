// The standalone consumer's dead letter policy on a real broker.
import { generateKeyPairSync } from 'node:crypto';
import { expect } from 'vitest';
import { WireClient } from '../../../src/wire.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { receive, textOf } from '../../support/received.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';

const WAIT_MS = 60_000;
const deadLetterPolicy = { maxRedeliverCount: 1 };

test.for([
  { cause: 'nack', values: ['bad'] },
  { cause: 'nack', values: ['good', 'bad'] },
  { cause: 'ack timeout', values: ['bad'] },
])(
  'of the messages $values, deadLetterPolicy dead-letters only "bad", once a $cause takes it past maxRedeliverCount',
  async ({ cause, values }, { pulsar }) => {
    const topic = pulsar.newTopic();
    const client = closedAfterTest(new WireClient({ serviceUrl: pulsar.serviceUrl }));
    const timing = cause === 'nack' ? { negativeAckRedeliveryDelayMs: 10 } : { ackTimeoutMs: 1_000 };
    const consumer = await client.subscribe({ topics: [topic], subscription: 's', deadLetterPolicy, ...timing });
    const letters = await client.subscribe({ topics: [`${topic}-s-DLQ`], subscription: 's' });
    const publisher = await client.publisher(topic);
    await Promise.all(
      values.map((key) => publisher.publish({ payload: Buffer.from(key), key, properties: { a: '1' } })),
    );

    for (let isLast = false; !isLast;) {
      const message = (await receive(consumer, 1, WAIT_MS))[0]!;
      if (textOf(message) === 'good') await consumer.acknowledge([message.id]);
      else if (cause === 'nack') consumer.negativeAcknowledge(message);
      isLast = textOf(message) === 'bad' && message.redeliveryCount >= 1;
    }

    expect(await receive(letters, 1, WAIT_MS)).toMatchObject([
      { key: 'bad', properties: { a: '1', REAL_TOPIC: topic } },
    ]);
    await expect
      .poll(async () => (await pulsar.admin.stats(topic)).subscriptions['s']?.msgBacklog, { timeout: WAIT_MS })
      .toBe(0);
  },
);

test('deadLetterPolicy does not dead-letter a message in progress when another message of its batch fails', async ({
  pulsar,
}) => {
  const topic = pulsar.newTopic();
  const client = closedAfterTest(new WireClient({ serviceUrl: pulsar.serviceUrl }));
  const options = { topics: [topic], subscription: 's', deadLetterPolicy, negativeAckRedeliveryDelayMs: 10 };
  const consumer = await client.subscribe(options);
  const letters = await client.subscribe({ topics: [`${topic}-s-DLQ`], subscription: 's' });
  const publisher = await client.publisher(topic, { batching: { maxMessages: 3, maxDelayMs: WAIT_MS } });
  await Promise.all(
    ['bad', 'slow', 'slow and bad'].map((text) => publisher.publish({ payload: Buffer.from(text), properties: {} })),
  );
  consumer.negativeAcknowledge((await receive(consumer, 3, WAIT_MS))[0]!);

  const [bad, slow, slowAndBad] = await receive(consumer, 3, WAIT_MS);
  consumer.negativeAcknowledge(bad!);
  const first = await receive(letters, 1, WAIT_MS);
  await consumer.acknowledge([slow!.id]);
  consumer.negativeAcknowledge(slowAndBad!);

  expect([...first, ...(await receive(letters, 1, WAIT_MS))].map(textOf)).toEqual(['bad', 'slow and bad']);
});

test('deadLetterPolicy encrypts the dead letter of an encrypted message', async ({ pulsar }) => {
  const topic = pulsar.newTopic();
  const key = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ type: 'pkcs8', format: 'pem' });
  const client = closedAfterTest(new WireClient({ serviceUrl: pulsar.serviceUrl, encryptionKeys: { key } }));
  const consumer = await client.subscribe({
    topics: [topic],
    subscription: 's',
    deadLetterPolicy,
    negativeAckRedeliveryDelayMs: 10,
  });
  const letters = await client.subscribe({ topics: [`${topic}-s-DLQ`], subscription: 's' });
  const publisher = await client.publisher(topic, { encryptWith: ['key'] });
  await publisher.publish({ payload: Buffer.from('secret'), properties: {} });

  for (let count = 0; count < 1;) {
    const message = (await receive(consumer, 1, WAIT_MS))[0]!;
    consumer.negativeAcknowledge(message);
    count = message.redeliveryCount;
  }

  const letter = (await receive(letters, 1, WAIT_MS))[0]!;
  expect([textOf(letter), letter.producer?.encryptWith]).toEqual(['secret', ['key']]);
});

test.for([
  [{ deadLetterPolicy: { maxRedeliverCount: 0 } }, /"deadLetterPolicy.maxRedeliverCount" must be/],
  [{ deadLetterPolicy, type: 'failover' }, /needs the type "shared" or "key-shared"/],
  [{ topics: ['segment://public/default/t/0000-ffff-0'] }, /only the embedded broker/],
] as const)('subscribe() rejects the invalid options %j with an explanation', async ([options, reason], { pulsar }) => {
  const client = closedAfterTest(new WireClient({ serviceUrl: pulsar.serviceUrl }));
  await expect(client.subscribe({ topics: [pulsar.newTopic()], subscription: 's', ...options })).rejects.toThrow(
    reason,
  );
});
