// The relay's producers: under a broker's limit, when they are unused, and on a topic that a plugin chose.
import { topic, type Plugin } from 'pulsework';
import { EmbeddedBroker } from 'pulsework/embedded';
import { expect, it } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import { BrokerRoute, ProducerLimit } from '../../support/fakes/broker-route.js';
import { transportWith } from '../../support/fakes/transport-with.js';
import { worldWithOutbox } from '../../support/fixtures/outbox-world.js';
import { payloadOf } from '../../support/fixtures/runtime-world.js';

const mails = topic('mails');
const KEYS = Array.from({ length: 200 }, (_, n) => `key-${n}`);

it.each([
  { max: 2, ageMs: 2_000 },
  { max: 3, ageMs: 0 },
  { max: 16, ageMs: 0 },
  { max: 50, ageMs: 2_000 },
])('the relay publishes in key order under a limit of $max producers, and leaves room', async ({ max, ageMs }) => {
  const { world, outbox, add } = worldWithOutbox();
  Object.assign(world, { broker: new EmbeddedBroker({ clock: world.clock, deduplication: true }) });
  const limit = new ProducerLimit(max);
  for (const round of [0, 1]) add(...KEYS.map((key) => mails.message(round, { key })));
  await world.clock.advanceBy(ageMs);
  const runtime = await world.start({
    handlers: [],
    outbox,
    transport: new BrokerRoute(world.broker, limit).transport,
  });
  await world.clock.advanceUntil(() => runtime.outboxHealth()?.relayed === 400, { stepMs: 10, maxMs: 20_000 });

  const stored = await world.read('mails');
  for (const key of KEYS) expect(stored.filter((mail) => mail.key === key).map(payloadOf)).toEqual([0, 1]);
  expect(limit.open).toBeLessThan(max);
  expect(world.log.filter(({ level }) => level === 'warn')).toEqual([]);
});

it('the relay leaves room when its last producer is slow to open', async () => {
  const { world, outbox, add } = worldWithOutbox();
  const limit = new ProducerLimit(2);
  const route = new BrokerRoute(world.broker, limit).transport;
  let openCount = 0;
  const transport = transportWith(route, {
    async publisher(name, options) {
      openCount += 1;
      if (openCount === 2) await sleep(world.clock, 20);
      return route.publisher(name, options);
    },
  });
  add(mails.message(0, { key: 'a' }), mails.message(0, { key: 'b' }));
  const runtime = await world.start({ handlers: [], outbox, transport });
  await world.clock.advanceBy(100);

  expect([runtime.outboxHealth()?.relayed, limit.open]).toEqual([2, 1]);
});

it('the relay closes its producers when they are unused, and opens them again', async () => {
  const { world, outbox, add, numbers } = worldWithOutbox();
  const limit = new ProducerLimit(Infinity);
  await world.start({ handlers: [], outbox, transport: new BrokerRoute(world.broker, limit).transport });
  add(...KEYS.map((key) => mails.message(0, { key })));
  await world.clock.advanceBy(10);
  expect(limit.open).toBe(16);
  await world.clock.advanceBy(200_000);
  expect(limit.open).toBe(0);
  add(mails.message(1));
  await world.clock.advanceBy(10);
  expect(await numbers('mails')).toContain(1);
});

it('the relay publishes to the topic that a plugin chose, and loses no row when several topics lead there', async () => {
  const { world, outbox, add, numbers } = worldWithOutbox();
  Object.assign(world, { broker: new EmbeddedBroker({ clock: world.clock, deduplication: true }) });
  const reroute: Plugin = {
    name: 'reroute',
    async aroundPublish({ topic: name, message }, next) {
      // The row with the higher sequence id arrives first.
      if (name.endsWith('/old-mails')) await new Promise<void>((resolve) => void world.clock.setTimer(5, resolve));
      await next({ topic: name.replace('/old-', '/'), message });
    },
  };
  add(topic('old-mails').message('old', { key: 'a' }), mails.message('new', { key: 'a' }));
  await world.start({ handlers: [], outbox, plugins: [reroute] });
  await world.clock.advanceBy(100);

  expect([await numbers('mails'), await numbers('old-mails')]).toEqual([['new', 'old'], []]);
});
