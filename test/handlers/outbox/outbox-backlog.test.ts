// The relay's wake-ups and memory limits, in virtual time.
import { bytesCodec, topic, type Plugin } from 'pulsework';
import { EmbeddedBroker } from 'pulsework/embedded';
import { expect, it } from 'vitest';
import { worldWithOutbox } from '../../support/fixtures/outbox-world.js';
import { payloadOf } from '../../support/fixtures/runtime-world.js';

const mails = topic('mails');

it('outbox.add throws when its first argument is a message instead of a transaction', () => {
  const { outbox } = worldWithOutbox();
  for (const first of [mails.message(1), [mails.message(1)]]) {
    expect(() => outbox.add(first as never)).toThrow('takes your open transaction first, then messages, got a message');
  }
});

it('the relay publishes a row committed while it was fetching rows, without waiting for the next poll', async () => {
  const { world, outbox, add } = worldWithOutbox();
  const claim = outbox.store.claim.bind(outbox.store);
  outbox.store.claim = (options) => {
    outbox.store.claim = claim;
    const rows = claim(options);
    add(mails.message('late'));
    return rows;
  };
  await world.start({ handlers: [], outbox });
  await world.clock.advanceBy(10);
  expect((await world.read('mails')).map(payloadOf)).toEqual(['late']);
});

it('the relay drains a backlog without waiting for the poll', async () => {
  const { world, outbox, add } = worldWithOutbox();
  const latency: Plugin = {
    name: 'latency',
    aroundPublish: async (request, next) => {
      await new Promise<void>((resolve) => void world.clock.setTimer(1, resolve));
      return next(request);
    },
  };
  add(...Array.from({ length: 3_000 }, (_, n) => mails.message(n)));
  const runtime = await world.start({ handlers: [], outbox, plugins: [latency] });
  await world.clock.advanceBy(500);
  expect(runtime.outboxHealth()).toMatchObject({ relayed: 3_000, claimed: 0 });
});

it.each([
  { topics: 1, claimed: 16 },
  { topics: 6, claimed: 66 },
])(
  'the relay buffers only $claimed MiB of rows for $topics stalled topics, and still publishes to other topics',
  async ({ topics, claimed }) => {
    const { world, outbox, add } = worldWithOutbox();
    const outage: Plugin = {
      name: 'outage',
      aroundPublish: (request, next) =>
        request.topic.includes('stalled') ? Promise.reject(new Error('down')) : next(request),
    };
    const payload = new Uint8Array(1024 * 1024);
    for (let n = 0; n < topics; n++) {
      add(...Array.from({ length: 20 }, () => topic(`stalled-${n}`, { codec: bytesCodec }).message(payload)));
    }
    add(mails.message(1), mails.message(2));
    const runtime = await world.start({ handlers: [], outbox, plugins: [outage] });
    await world.clock.advanceBy(10);
    expect(runtime.outboxHealth()).toMatchObject({ relayed: 2, claimed });
  },
);

it('the relay publishes 64 rows concurrently, and the topic gets each row once and in key order despite failures and leader changes', async () => {
  const { world, outbox, add } = worldWithOutbox();
  Object.assign(world, { broker: new EmbeddedBroker({ clock: world.clock, deduplication: true }) });
  const keys = Array.from({ length: 200 }, (_, n) => `key-${n}`);
  const addRound = (round: number): void => add(...keys.map((key) => mails.message(round, { key })));
  let calls = 0;
  const unreliable: Plugin = {
    name: 'unreliable',
    aroundPublish: async (request, next) => {
      const call = ++calls;
      await new Promise<void>((resolve) => void world.clock.setTimer(2 + (call % 5), resolve));
      if (call % 11 === 0) throw new Error('not sent');
      await next(request);
      if (call % 13 === 0) throw new Error('receipt lost');
    },
  };
  add(...Array.from({ length: 64 }, () => mails.message('no key')));
  for (const round of [0, 1]) addRound(round);
  await world.clock.advanceBy(2_000);
  addRound(2);
  await world.start({ handlers: [], outbox, plugins: [unreliable] });
  await world.clock.advanceBy(1);
  expect(calls).toBe(64);
  for (let takeovers = 0; takeovers < 5; takeovers++) {
    outbox.store.leaderDies();
    await world.clock.advanceBy(400);
  }
  await world.clock.advanceBy(20_000);

  const stored = await world.read('mails');
  expect(stored).toHaveLength(64 + 3 * keys.length);
  for (const key of keys) expect(stored.filter((mail) => mail.key === key).map(payloadOf)).toEqual([0, 1, 2]);
});

it('the relay reports a row that a plugin rejects, and publishes it in order once the plugin accepts it', async () => {
  const { world, outbox, add, numbers } = worldWithOutbox();
  let isBroken = true;
  const check: Plugin = {
    name: 'check',
    aroundPublish: (request, next) => (isBroken ? Promise.reject(new Error('no tenant')) : next(request)),
  };
  add(mails.message(1, { key: 'a' }), mails.message(2, { key: 'a' }));
  const runtime = await world.start({ handlers: [], outbox, plugins: [check] });
  await world.clock.advanceBy(10_000);
  expect(runtime.stalls()).toMatchObject([{ kind: 'publish', reason: expect.stringContaining('no tenant') }]);
  isBroken = false;
  await world.clock.advanceBy(60_000);

  expect(await numbers('mails')).toEqual([1, 2]);
  expect(runtime.stalls()).toEqual([]);
});
