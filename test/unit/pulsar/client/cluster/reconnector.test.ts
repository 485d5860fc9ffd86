// The backoff between reconnects when a broker keeps closing a client.
import { expect, it } from 'vitest';
import { SocketClock, type Peer, type Script } from '../../../../support/fakes/wire-server.js';
import { section, startSubscription } from '../../../../support/fakes/scripted-consumer.js';

const CALM = { keepAliveMs: 3_600_000, reconnectMinMs: 100, reconnectMaxMs: 10_000 };

async function start(script: Script) {
  const clock = new SocketClock();
  const started = await startSubscription({}, script, { ...CALM, clock });
  const subscribes = (): number => started.all('SUBSCRIBE').length;
  return { ...started, clock, subscribes };
}

/** How long it waited until it subscribed once more, in steps of 25 ms. */
async function nextWaitMs({ clock, subscribes, settled }: Awaited<ReturnType<typeof start>>): Promise<number> {
  const before = subscribes();
  for (let waitedMs = 0; waitedMs < 5_000; waitedMs += 25) {
    // The close has come; or the lookup has its answer, and then the subscription.
    for (let answers = 0; answers < 3; answers++) await settled();
    if (subscribes() > before) return waitedMs;
    await clock.advanceBy(25);
  }
  return Infinity;
}

it('a consumer that the broker closes immediately resubscribes with growing backoff', async () => {
  const started = await start({
    // The first command of a consumer that has subscribed.
    FLOW: ({ consumerId }, peer: Peer) => peer.send('CLOSE_CONSUMER', { consumerId, requestId: -1 }),
  });

  const waits: number[] = [];
  for (let round = 0; round < 4; round++) waits.push(await nextWaitMs(started));

  expect(waits).toEqual([75, 150, 300, 600]);
});

it('the resubscribe backoff also grows if the broker closes the consumer together with each answer', async () => {
  let subscribes = 0;
  const started = await start({
    SUBSCRIBE: ({ requestId, consumerId }, peer: Peer) => {
      peer.send('SUCCESS', { requestId });
      if (++subscribes > 1) peer.send('CLOSE_CONSUMER', { consumerId, requestId: -1 });
    },
  });
  started.say('CLOSE_CONSUMER', { consumerId: started.consumerId, requestId: -1 });

  const waits: number[] = [];
  for (let round = 0; round < 4; round++) waits.push(await nextWaitMs(started));

  expect(waits).toEqual([75, 150, 300, 600]);
});

it('the resubscribe backoff resets once the consumer stays connected longer than the last delay', async () => {
  const started = await start({});
  const { say, consumerId, clock } = started;
  const waits: number[] = [];
  for (let round = 0; round < 3; round++) {
    say('CLOSE_CONSUMER', { consumerId, requestId: -1 });
    waits.push(await nextWaitMs(started));
    await clock.advanceBy(80);
  }

  expect(waits).toEqual([75, 75, 75]);
});

it('the resubscribe backoff resets when a message arrives', async () => {
  const started = await start({});
  const { say, deliver, consumerId, settled } = started;
  const waits: number[] = [];
  for (let round = 0; round < 4; round++) {
    deliver(round, section(`message ${round}`));
    await settled();
    say('CLOSE_CONSUMER', { consumerId, requestId: -1 });
    waits.push(await nextWaitMs(started));
  }

  expect(waits).toEqual([75, 75, 75, 75]);
});

it('a consumer subscribes again if the broker closes it together with the answer to its first subscription', async () => {
  let subscribes = 0;
  const script: Script = {
    SUBSCRIBE: ({ requestId, consumerId }, peer) => {
      peer.send('SUCCESS', { requestId });
      if (++subscribes === 1) peer.send('CLOSE_CONSUMER', { consumerId, requestId: -1 });
    },
  };
  const { server } = await startSubscription({}, script, { reconnectMinMs: 1 });

  await server.command('FLOW');
  await expect.poll(() => subscribes).toBe(2);
});
