// A broker gives every entry of a non-persistent topic the same position, and never sends one again.
import { expect, it } from 'vitest';
import {
  ScriptedTopic,
  batchSection,
  never,
  receiveMany,
  receiveTexts,
  section,
  startClient,
  textOf,
} from '../../../../../support/fakes/scripted-consumer.js';
import { start } from '../../wire-consumer-kit.js';

const TOPIC = 'non-persistent://public/default/t';
const TYPES = ['shared', 'exclusive'] as const;

it('acknowledging a message of one batch does not hide a message of the next', async () => {
  const { subscription, deliver } = await start({ topics: [TOPIC] });
  deliver(0, batchSection(['a', 'b']));
  const [first] = await receiveMany(subscription, 2);
  await subscription.acknowledge([first!.id]);

  deliver(0, batchSection(['c', 'd']));

  expect(await receiveTexts(subscription, 1)).toEqual(['c']);
});

it.each(TYPES)('a redelivery request on %s keeps the prefetched messages', async (type) => {
  const { subscription, deliver, settled, next } = await start({ topics: [TOPIC], type });
  const { id } = await next(0);
  deliver(0, section('prefetched'));
  await settled();

  await subscription.redeliver([id]);
  deliver(0, section('later'));

  expect(await receiveTexts(subscription, 1)).toEqual(['prefetched']);
});

it.each(TYPES)('a redelivery request on %s keeps the messages that the client delays', async (type) => {
  const { subscription, deliver, clock, next, after } = await start({
    topics: [TOPIC],
    type,
    delayedDelivery: 'client',
  });
  deliver(0, section('delayed', { deliverAtTime: clock.now() + 5_000 }));
  const { id } = await next(0);

  await subscription.redeliver([id]);
  await after(5_000);
  deliver(0, section('later'));

  expect(await receiveTexts(subscription, 1)).toEqual(['delayed']);
});

it.each(['earliest', 'latest'] as const)('a reader that starts at %s returns every message', async (position) => {
  const { client, server } = await startClient({
    GET_LAST_MESSAGE_ID: ({ requestId }, peer) => peer.send('ERROR', { requestId, error: 22, message: 'unsupported' }),
  });
  const reader = await client.reader({ topic: TOPIC, start: position });
  const { deliver, settled } = new ScriptedTopic(server, (await server.command('SUBSCRIBE')).consumerId).controls();
  for (const text of ['a', 'b']) deliver(0, section(text));
  await settled();

  const texts: string[] = [];
  while (await reader.hasMessageAvailable()) texts.push(textOf(await reader.read(never)));

  expect(texts).toEqual(['a', 'b']);
});

it('a Failover standby becomes active when the broker sends it a message', async () => {
  const { subscription, deliver, server, say } = await start({ topics: [TOPIC], type: 'failover' });
  const states: string[] = [];
  subscription.onState(({ state }) => states.push(state));
  say('ACTIVE_CONSUMER_CHANGE', { consumerId: (await server.command('SUBSCRIBE')).consumerId, isActive: false });

  deliver(0, section('after the takeover'));

  expect(await receiveTexts(subscription, 1)).toEqual(['after the takeover']);
  expect(states.slice(-2)).toEqual(['standby', 'active']);
});
