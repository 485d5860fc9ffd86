// Copies of messages, such as those of the consumer's dead letter policy, keep their schema.
import { expect, vi } from 'vitest';
import { avroCodec } from '../../src/avro.js';
import { MessageCopyPublisher } from '../../src/core/client/message-copies.js';
import { tailTopic } from '../../src/operations.js';
import { int8Codec } from '../../src/schemas.js';
import { wire } from '../../src/wire.js';
import { closedAfterTest } from '../support/closed-after-test.js';
import { test } from '../support/servers/real-pulsar/integration-test.js';

const users = avroCodec({ type: 'record', name: 'User', fields: [{ name: 'name', type: 'string' }] });

test.for([
  ['has no schema', undefined, 'avro'],
  ['enforces another schema', int8Codec.pulsar.schema, 'int8'],
] as const)(
  'a dead letter from deadLetterPolicy is readable on a topic that %s',
  async ([, other, type], { pulsar }) => {
    const transport = closedAfterTest(wire({ serviceUrl: pulsar.serviceUrl }));
    const topic = pulsar.newTopic();
    const deadLetterTopic = await pulsar.admin.newTopicWithPolicy('schemaValidationEnforced', true);
    if (other !== undefined) await transport.publisher(deadLetterTopic, { schema: other });
    const consumer = await transport.client.subscribe({
      topics: [topic],
      subscription: 's',
      type: 'shared',
      negativeAckRedeliveryDelayMs: 1,
      deadLetterPolicy: { maxRedeliverCount: 1, deadLetterTopic },
    });
    const publisher = await transport.client.publisher(topic, { schema: users.pulsar.schema });
    await publisher.publish({ payload: users.encode({ name: 'Ann' }), properties: {} });

    for (let deliveries = 0; deliveries < 2; deliveries++) {
      consumer.negativeAcknowledge((await consumer.receive(AbortSignal.timeout(60_000)))!);
    }

    await vi.waitFor(async () => expect((await pulsar.admin.stats(deadLetterTopic)).msgInCounter).toBe(1), 60_000);
    const letters = tailTopic({ transport, topic: deadLetterTopic, from: 'earliest' });
    expect((await letters.next()).value).toMatchObject({ payload: { name: 'Ann' } });
    await letters.return(undefined);
    expect((await transport.schemaOf(deadLetterTopic))?.type).toBe(type);
  },
);

test('two publishers in turn can write dead letters with an Avro schema that has an invalid default value', async ({
  pulsar,
}) => {
  const transport = closedAfterTest(wire({ serviceUrl: pulsar.serviceUrl }));
  const topic = pulsar.newTopic();
  const codec = avroCodec({ type: 'record', name: 'R', fields: [{ name: 'n', type: ['null', 'int'], default: 1 }] });
  const copy = { payload: codec.encode({ n: 2 }), properties: {}, schema: codec.pulsar.schema };

  for (const copies of [new MessageCopyPublisher(transport), new MessageCopyPublisher(transport)]) {
    await (
      await copies.preparePublish(topic, copy, { subscription: 's' })
    )();
  }

  const payloads: unknown[] = [];
  for await (const { payload } of tailTopic({ transport, topic, from: 'earliest', follow: false })) {
    payloads.push(payload);
  }
  expect(payloads).toEqual([{ n: 2 }, { n: 2 }]);
});
