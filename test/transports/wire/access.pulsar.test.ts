// Producer access modes of the wire client, on a real broker.
import { expect } from 'vitest';
import { WireClient, type AccessMode, type WirePublisher } from '../../../src/wire.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import { closedAfterTest } from '../../support/closed-after-test.js';

async function publisher({ serviceUrl }: SharedPulsar, topic: string, accessMode: AccessMode): Promise<WirePublisher> {
  const client = closedAfterTest(new WireClient({ serviceUrl }));
  return client.publisher(topic, { accessMode, properties: { version: '7' } });
}

const publish = (to: WirePublisher) => to.publish({ payload: Buffer.from('one'), properties: {} }, to.nextSequenceId());

test('a wait-for-exclusive producer opens after the previous producer closes', async ({ pulsar }) => {
  const topic = pulsar.newTopic();
  await pulsar.admin.createPartitionedTopic(topic, 2);
  const first = await publisher(pulsar, topic, 'wait-for-exclusive');
  let isOpen = false;
  const waiting = publisher(pulsar, topic, 'wait-for-exclusive').then((second) => {
    isOpen = true;
    return second;
  });
  await publish(first);
  expect(isOpen).toBe(false);

  await first.close();

  await expect(publish(await waiting)).resolves.toMatchObject({ partition: expect.any(Number) as number });
});

test('a fencing producer permanently fences the previous exclusive producer', async ({ pulsar }) => {
  const topic = pulsar.newTopic();
  const first = await publisher(pulsar, topic, 'exclusive');
  await publish(first);

  const second = await publisher(pulsar, topic, 'exclusive-with-fencing');

  await expect(publish(first)).rejects.toMatchObject({ code: 'PRODUCER_FENCED', retriable: false });
  await expect(publish(first)).rejects.toMatchObject({ code: 'PRODUCER_FENCED' });
  await publish(second);
});
