// How the development server uses the broker's store.
import { expect, test } from 'vitest';
import type { BrokerStore } from '../../../src/pulsar/broker/log/broker-store.js';
import { serveBroker } from '../../../src/pulsar/server/broker-server.js';
import { EmbeddedBroker } from '../../../src/embedded.js';
import { PulseworkError, systemClock } from '../../../src/index.js';
import { wire } from '../../../src/wire.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { message, numbers, specOf, take } from '../../support/pulsar-client/message-kit.js';
import { texts } from '../../support/received.js';
import { RawConnection } from '../../support/servers/real-pulsar/raw-connection.js';

const TOPIC = 'persistent://public/default/orders';

async function start(hooks: Partial<BrokerStore>) {
  const store = { append: () => undefined, acknowledge: () => undefined, ...hooks };
  const broker = new EmbeddedBroker({ clock: systemClock, store });
  return { broker, serviceUrl: closedAfterTest(await serveBroker(broker)).serviceUrl };
}

test('successive ack sets for one batch write each batch index to the store only once', async () => {
  const stored: number[] = [];
  const { broker, serviceUrl } = await start({ acknowledge: ({ batchIndex }) => void stored.push(batchIndex) });
  const connection = closedAfterTest(await RawConnection.open(serviceUrl));
  await connection.ask('SUBSCRIBE', { topic: TOPIC, subscription: 's', subType: 1, consumerId: 1, requestId: 0 });
  const [id] = await broker.publishBatch(
    TOPIC,
    numbers(4).map((text) => message(text)),
  );

  for (const left of [0b1110, 0b1100, 0b1000]) {
    await connection.ask('ACK', {
      consumerId: 1,
      ackType: 0,
      requestId: left,
      messageId: [{ ...id!, ackSet: [BigInt(left)] }],
    });
  }

  expect(stored).toEqual([0, 1, 2]);
});

test('a client retries a publish that failed on a full disk', async () => {
  let writes = 0;
  const full = new PulseworkError('STORE_FULL', 'the disk is full');
  const { serviceUrl } = await start({ append: () => (writes++ === 0 ? Promise.reject(full) : undefined) });
  const transport = closedAfterTest(wire({ serviceUrl }));
  const subscription = await transport.subscribe(specOf(TOPIC));
  const publisher = await transport.publisher(TOPIC);

  await publisher.publish(message('kept'), publisher.nextSequenceId());

  expect(texts(await take(subscription, 1))).toEqual(['kept']);
});
