// When the adapter reports stalls, in virtual time.
import { FakeClock } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { STALL_GRACE_MS } from '../../../../../src/reporting/stall-registry.js';
import { specOf, take } from '../../../../support/pulsar-client/message-kit.js';
import { observedTransport } from '../../../../support/pulsar-client/observed-transport.js';
import { ScriptedClient, arrival, moduleWithClient } from '../../../../support/pulsar-client/scripted-client.js';

/** The runtime must log a stall within 10 seconds. */
const DETECTION_MS = 10_000 - STALL_GRACE_MS;

async function subscribed() {
  const client = new ScriptedClient();
  const clock = new FakeClock();
  const { transport, stalls } = observedTransport({
    serviceUrl: 'pulsar://localhost:6650',
    module: moduleWithClient(client),
    clock,
  });
  const subscription = await transport.subscribe(specOf('t'));
  client.finishCloses();
  return { client, consumer: client.consumers[0]!, clock, subscription, stalls };
}

it('the adapter reports a connection problem within 10 s when the broker stops answering', async () => {
  const { client, clock, stalls } = await subscribed();
  await clock.advanceBy(DETECTION_MS);
  expect(stalls('connection')).toBe('');
  client.getPartitionsForTopic = () => new Promise(() => undefined);
  await clock.advanceBy(DETECTION_MS);
  expect(stalls('connection')).toContain('does not answer');
});

it('the adapter reports a disconnected consumer as a connection problem, and clears the report when the subscription closes', async () => {
  const { consumer, clock, subscription, stalls } = await subscribed();
  consumer.connected = false;
  await clock.advanceBy(DETECTION_MS);
  expect(stalls('connection')).toContain('is disconnected');
  await subscription.close();
  expect(stalls('connection')).toBe('');
});

it('the adapter reports an unacked-limit problem at 50,000 unacknowledged messages, and clears the report after an ack', async () => {
  const { consumer, clock, subscription, stalls } = await subscribed();
  let entryId = 0;
  consumer.receive = async () => arrival(entryId++, '');
  const [first] = await take(subscription, 50_000);
  await clock.advanceBy(DETECTION_MS);
  expect(stalls('unacked-limit')).toContain('50000 unacknowledged');
  await subscription.acknowledge([first!.id]);
  await clock.advanceBy(DETECTION_MS);
  expect(stalls('unacked-limit')).toBe('');
});
