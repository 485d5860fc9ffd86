// What a consumer asks the broker by itself: whether dispatch has stalled, and the size of the backlog.
import { expect, it } from 'vitest';
import type { Stall, SubscriptionSpec } from '../../../../../../../src/index.js';
import { DispatchNudger } from '../../../../../../../src/pulsar/client/consumer/dispatch/dispatch-nudger.js';
import {
  ScriptedTopic,
  TOPIC,
  receiveTexts,
  section,
  startClient,
} from '../../../../../../support/fakes/scripted-consumer.js';
import { SocketClock, type Script } from '../../../../../../support/fakes/wire-server.js';

async function start(type: SubscriptionSpec['type']) {
  const clock = new SocketClock();
  const broker: { last: number; markDelete: number; backlog: number | undefined; unacked: number } = {
    last: 0,
    markDelete: -1,
    backlog: 7,
    unacked: 0,
  };
  const script: Script = {
    GET_LAST_MESSAGE_ID: ({ requestId }, peer) =>
      peer.send('GET_LAST_MESSAGE_ID_RESPONSE', {
        requestId,
        lastMessageId: { ledgerId: 1, entryId: broker.last },
        consumerMarkDeletePosition: { ledgerId: 1, entryId: broker.markDelete },
      }),
    CONSUMER_STATS: ({ requestId }, peer) =>
      broker.backlog === undefined
        ? peer.send('ERROR', { requestId, error: 6, message: 'unloading' })
        : peer.send('CONSUMER_STATS_RESPONSE', {
            requestId,
            msgBacklog: broker.backlog,
            unackedMessages: broker.unacked,
          }),
  };
  const { server, client } = await startClient(script, { clock });
  const stalls = new Set<Stall>();
  const ignore = () => undefined;
  client.observe({
    logger: { debug: ignore, info: ignore, warn: ignore, error: ignore },
    stalled: (stall) => (stalls.add(stall), () => void stalls.delete(stall)),
  });
  const subscription = await client.openSubscription({ topics: [TOPIC], subscription: 's', type, prefetch: 10 });
  const topic = new ScriptedTopic(server, (await server.command('SUBSCRIBE')).consumerId).controls();
  const pass = async (seconds: number): Promise<void> => {
    for (let passed = 0; passed < seconds; passed += 3) {
      await clock.advanceBy(3_000);
      // One round trip for the request, and one for the command that its response causes.
      await topic.settled();
      await topic.settled();
    }
  };
  const restarts = () => topic.all('REDELIVER_UNACKNOWLEDGED_MESSAGES').length;
  return { ...topic, clock, client, broker, subscription, stalls, pass, restarts };
}

it.for(['exclusive', 'failover'] as const)(
  'a consumer (%s) that receives nothing despite a backlog requests redelivery until a message arrives',
  async (type) => {
    const { subscription, deliver, pass, restarts, stalls } = await start(type);

    await pass(3);
    expect(restarts()).toBe(0);
    await pass(3);
    expect(restarts()).toBe(1);
    deliver(0, section('a'), { consumerEpoch: 1 });
    expect(await receiveTexts(subscription, 1)).toEqual(['a']);
    await pass(45);

    expect([restarts(), stalls.size]).toEqual([1, 0]);
  },
);

it('a consumer reports a stall if a redelivery request goes unanswered, and clears it when a message arrives', async () => {
  const { subscription, deliver, pass, stalls, restarts } = await start('exclusive');
  deliver(0, section('a'));
  const message = await subscription.receive(new AbortController().signal);

  await subscription.redeliver([message!.id]);
  await pass(15);
  expect([...stalls].map(({ error }) => error.message)).toEqual([
    expect.stringContaining(`unload ${TOPIC} with "pulsar-admin topics unload"`),
  ]);
  deliver(0, section('a'), { consumerEpoch: restarts() });

  expect([await receiveTexts(subscription, 1), stalls.size]).toEqual([['a'], 0]);
});

it('a Failover standby consumer becomes active when a message arrives without ACTIVE_CONSUMER_CHANGE', async () => {
  const { subscription, consumerId, say, deliver, settled, pass, restarts, stalls } = await start('failover');
  say('ACTIVE_CONSUMER_CHANGE', { consumerId, isActive: false });
  await settled();

  await pass(60);
  expect([restarts() > 2, stalls.size, subscription.states()[0]?.state]).toEqual([true, 0, 'standby']);
  deliver(0, section('a'), { consumerEpoch: restarts() });

  expect([await receiveTexts(subscription, 1), subscription.states()[0]?.state]).toEqual([['a'], 'active']);
});

it('a consumer requests no redelivery while the backlog is empty or is being acknowledged', async () => {
  const { broker, pass, restarts, client, clock } = await start('failover');
  broker.markDelete = broker.last;
  await pass(21);
  for (let n = 0; n < 15; n++) {
    broker.markDelete = broker.last++;
    await pass(3);
  }
  await client.close();

  expect([restarts(), clock.pendingTimers]).toEqual([0, []]);
});

it.for([
  ['key-shared', true],
  ['shared', false],
] as const)(
  'an idle consumer keeps granting extra permits while there is a backlog, only on Key_Shared (%s)',
  async ([type, grantsMore]) => {
    const { broker, pass, granted } = await start(type);
    broker.backlog = 0;
    await pass(12);
    expect(granted()).toBe(10);

    broker.backlog = 7;
    // The consumer has been idle, so its next check is 24 s after the last.
    await pass(24);
    const earlier = granted();
    await pass(12);

    expect([earlier > 10, granted() > earlier]).toEqual([grantsMore, grantsMore]);
  },
);

it.for([
  [100, 510],
  [4 * 1024 * 1024, 18],
] as const)('the extra permits of an idle consumer are limited (entries of %i bytes: %i permits)', ([bytes, limit]) => {
  const nudger = new DispatchNudger();
  nudger.recordEntry(bytes);
  let permits = 10;
  for (let check = 0; check < 100_000; check++) permits += nudger.permitsToGrant(1_000_000, permits, 10);

  expect(permits).toBe(limit);
});

it('backlog statistics are polled only after backlog() is called, and the last value is kept if a poll fails', async () => {
  const { subscription, broker, pass, all, client, clock } = await start('exclusive');
  await pass(3);
  expect([all('CONSUMER_STATS').length, subscription.backlog()]).toEqual([0, undefined]);

  await expect.poll(() => subscription.backlog()).toBe(7);
  broker.backlog = undefined;
  await pass(15);
  expect([all('CONSUMER_STATS').length, subscription.backlog()]).toEqual([2, 7]);
  broker.backlog = 0;
  await pass(15);
  expect(subscription.backlog()).toBe(0);
  await client.close();
  expect(clock.pendingTimers).toEqual([]);
});

it('a Key_Shared consumer asks once a minute while nothing changes, and at once more often when a message arrives', async () => {
  const { broker, subscription, deliver, pass, all } = await start('key-shared');
  const requestsIn = async (seconds: number): Promise<number> => {
    const before = all('CONSUMER_STATS').length;
    await pass(seconds);
    return all('CONSUMER_STATS').length - before;
  };
  await pass(45);
  expect(await requestsIn(120)).toBe(2);

  broker.unacked = 1;
  deliver(0, section('a'));
  await receiveTexts(subscription, 1);
  await pass(15);

  // Each step of `pass` leaves time for one round trip.
  expect(await requestsIn(30)).toBe(10);
});

it('an idle Key_Shared consumer grants permits quickly until they can have passed a new backlog', async () => {
  const { broker, pass, all } = await start('key-shared');
  broker.backlog = 0;
  await pass(45);
  const before = all('FLOW').length;

  broker.backlog = 1_000;
  await pass(90);

  expect(all('FLOW').length - before).toBeGreaterThanOrEqual(10);
});

it('an idle standby requests redelivery within a minute and one confirmation of a stall', async () => {
  const { broker, consumerId, say, pass, restarts } = await start('failover');
  broker.markDelete = broker.last;
  say('ACTIVE_CONSUMER_CHANGE', { consumerId, isActive: false });
  await pass(96);

  broker.last += 1;
  await pass(66);

  expect(restarts()).toBeGreaterThan(0);
});
