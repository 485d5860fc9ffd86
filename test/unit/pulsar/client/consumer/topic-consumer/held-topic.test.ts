// A partition that is held while the transaction of its previous worker ends.
import { expect, it } from 'vitest';
import { days } from '../../../../../../src/core/base/options.js';
import { wire } from '../../../../../../src/wire.js';
import { closedAfterTest } from '../../../../../support/closed-after-test.js';
import { ScriptedTopic, TOPIC } from '../../../../../support/fakes/scripted-consumer.js';
import { SocketClock, WireServer } from '../../../../../support/fakes/wire-server.js';
import { reconnected } from '../../wire-consumer-kit.js';

async function subscribe() {
  const server = closedAfterTest(await WireServer.start());
  const clock = new SocketClock();
  const transport = closedAfterTest(wire({ serviceUrl: server.url, clock, keepAliveMs: days(1), reconnectMinMs: 1 }));
  const subscription = await transport.subscribe({
    ...{ topics: [TOPIC], subscription: 's', consumerName: 'c', type: 'failover' },
    ...{ initialPosition: 'earliest', prefetch: 10 },
  });
  const { settled, all } = new ScriptedTopic(server, 0).controls();
  const hold = () => subscription.prefetchControl!.holdTopic!(TOPIC);
  const countRewinds = () => settled().then(() => all('REDELIVER_UNACKNOWLEDGED_MESSAGES').length);
  return { server, clock, subscription, hold, countRewinds };
}

it('a hold that was released no longer rewinds the partition', async () => {
  const { hold, countRewinds } = await subscribe();
  const released = hold()!;
  released.sample();
  released.release();
  released.sample();

  expect(await countRewinds()).toBe(1);
});

it('a disconnected partition cannot be held, and a hold from before leaves the new connection alone', async () => {
  const { subscription, server, clock, hold, countRewinds } = await subscribe();
  const states: string[] = [];
  subscription.onState(({ state }) => void states.push(state));
  const outdated = hold()!;
  server.peers[0]!.cut();
  await expect.poll(() => states.at(-1)).toBe('lost');
  expect(hold()).toBeUndefined();

  await reconnected(server, clock);
  await expect.poll(() => states.at(-1)).not.toBe('lost');
  expect(hold()).toBeDefined();
  outdated.sample();

  expect(await countRewinds()).toBe(0);
});
