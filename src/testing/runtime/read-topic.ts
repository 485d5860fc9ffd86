// Reads all messages of an embedded topic for test assertions.
import type { EmbeddedBroker } from '../../pulsar/broker/embedded-broker.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import { embedded } from '../../pulsar/embedded/embedded-transport.js';
import type { FakeClock } from '../faults/fake-clock.js';

/**
 * Returns the messages in order without removing them.
 * @param subscription A new subscription name for each call.
 */
export async function readTopic(
  broker: EmbeddedBroker,
  clock: FakeClock,
  topic: string,
  subscription: string,
): Promise<ReceivedMessage[]> {
  const transport = embedded({ broker });
  const reader = await transport.subscribe({
    topics: [broker.fullName(topic)],
    subscription,
    type: 'exclusive',
    initialPosition: 'earliest',
    prefetch: 10_000,
    consumerName: 'reader',
  });
  const messages: ReceivedMessage[] = [];
  const end = new AbortController();
  const reading = (async () => {
    for (;;) {
      const message = await reader.receive(end.signal);
      if (message === undefined) return;
      messages.push(message);
    }
  })();
  await clock.advanceBy(0);
  end.abort();
  await reading;
  await transport.close();
  return messages;
}
