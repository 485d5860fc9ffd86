// The broker sends the backlog once for each read that overlaps a takeover, and a redelivery request starts a read.
import { expect } from 'vitest';
import type { SubscriptionState } from '../../../src/ports/transport.js';
import { WireClient } from '../../../src/wire.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { receive, texts } from '../../support/received.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';

/** With a request from the standby, about one takeover in four has duplicates. */
const TAKEOVERS = 12;
const BACKLOG = ['1', '2', '3', '4', '5'];

async function receivedAfterTakeover(pulsar: SharedPulsar): Promise<readonly string[]> {
  const topic = pulsar.newTopic();
  const connect = () => closedAfterTest(new WireClient({ serviceUrl: pulsar.serviceUrl }));
  const open = async (consumerName: string) => {
    const subscription = await connect().openSubscription({
      topics: [topic],
      subscription: 's',
      type: 'failover',
      consumerName,
    });
    const consumer = { subscription, state: undefined as SubscriptionState['state'] | undefined };
    subscription.onState(({ state }) => (consumer.state = state));
    return consumer;
  };
  const publisher = await connect().publisher(topic, { batching: false });
  const publish = (text: string) => publisher.publish({ payload: Buffer.from(text), properties: {} });
  const pair = [await open('a'), await open('b')] as const;
  await expect.poll(() => pair.map(({ state }) => state).toSorted()).toEqual(['active', 'standby']);
  const [{ subscription: active }, { subscription: standby }] = pair[0].state === 'active' ? pair : [pair[1], pair[0]];
  for (const text of BACKLOG) await publish(text);
  const ids = (await receive(active, BACKLOG.length)).map(({ id }) => id);

  await active.redeliver(ids);
  await standby.redeliver(ids);
  await active.close();

  const received = await receive(standby, BACKLOG.length);
  await publish('last');
  return texts([...received, ...(await receive(standby, 1))]);
}

test('a standby that has asked for a redelivery receives the backlog once after its takeover', async ({ pulsar }) => {
  const results = await Promise.all(Array.from({ length: TAKEOVERS }, () => receivedAfterTakeover(pulsar)));

  expect(results).toEqual(Array.from({ length: TAKEOVERS }, () => [...BACKLOG, 'last']));
});
