// Hooks, ids and failures work alike on every route that an outgoing message can take.
import { expect, it, vi } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import { embedded } from '../../../src/embedded.js';
import {
  TransportError,
  defineHandler,
  hours,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  seconds,
  success,
  topic,
  type Plugin,
  type Runtime,
  type Transport,
} from '../../../src/index.js';
import { SERVER_ERROR_NUMBERS, serverError } from '../../../src/pulsar/client/network/server-errors.js';
import { workflowEvents } from '../../../src/workflow.js';
import { beforeEachSend } from '../../support/fakes/before-each-send.js';
import { worldWithOutbox } from '../../support/fixtures/outbox-world.js';

const out = topic('out');
const BASE = { name: 'h', source: topic<number>('in'), subscription: 's' };
const range = (length: number) => Array.from({ length }, (_, n) => n);

it('aroundPublish runs concurrently for different keys', async () => {
  const { world, numbers } = worldWithOutbox();
  const slow: Plugin = {
    name: 'slow',
    aroundPublish: (request, next) => sleep(world.clock, 100).then(() => next(request)),
  };
  const handle = () => success(...range(50).map((n) => out.message(n, { key: `${n}` })));
  await world.start({ handlers: [defineHandler({ ...BASE, handle })], plugins: [slow] });
  await world.publish('in', 1);
  await world.clock.advanceBy(110);

  expect(world.backlog('in', 's')).toBe(0);
  expect(await numbers('out')).toEqual(range(50));
});

it('an aroundPublish error that matches an outage rule uses no attempt', async () => {
  class VaultDown extends Error {}
  const { world } = worldWithOutbox();
  const backAtMs = world.clock.now() + hours(1);
  const sign: Plugin = {
    name: 'sign',
    aroundPublish: (request, next) => (world.clock.now() < backAtMs ? Promise.reject(new VaultDown()) : next(request)),
  };
  const outage = [{ dependency: 'vault', errors: [VaultDown] }];
  await world.start({
    handlers: [defineHandler({ ...BASE, outage, handle: () => success(out.message(1)) })],
    plugins: [sign],
  });
  await world.publish('in', 1);
  await world.clock.advanceBy(hours(2));

  expect(world.reports).toMatchObject([{ outcome: 'success', attempt: 1 }]);
});

it.each([
  { failing: 'one row', rejected: 1, published: 100 },
  { failing: 'every row', rejected: 0, published: 0 },
])('the relay rejects $rejected rows if a plugin fails for $failing', async ({ failing, rejected, published }) => {
  const { world, outbox, add, numbers } = worldWithOutbox();
  const aroundPublish: Plugin['aroundPublish'] = (request, next) =>
    failing === 'every row' || request.message.key === '0' ? Promise.reject(new Error('no tenant')) : next(request);
  add(...range(101).map((n) => out.message(n, { key: `${n}` })));
  await world.start({ handlers: [], outbox, plugins: [{ name: 'tenant', aroundPublish }] });
  await world.clock.advanceBy(minutes(2));

  expect(await outbox.refused()).toHaveLength(rejected);
  expect(await numbers('out')).toHaveLength(published);
});

it('a topic over its backlog quota holds only its own messages', async () => {
  const { world, numbers } = worldWithOutbox();
  const transport = beforeEachSend(embedded({ broker: world.broker }), async (name) => {
    if (!name.endsWith('full')) return;
    await sleep(world.clock, seconds(25));
    throw serverError('PRODUCER', SERVER_ERROR_NUMBERS.quotaExceeded, 'Cannot create producer');
  });
  await world.start({
    transport,
    handlers: [
      defineHandler({
        ...BASE,
        handle: ({ payload }) => success((payload % 2 === 0 ? out : topic('full')).message(payload)),
      }),
    ],
  });
  for (const n of range(400)) await world.publish('in', n);
  await world.clock.advanceBy(seconds(40));

  expect(await numbers('out')).toHaveLength(200);
});

it.each([2_000, 20_000])(
  "an outage of the handler's own publish uses no attempt with timeoutMs %i",
  async (timeoutMs) => {
    const { world } = worldWithOutbox();
    const backAtMs = world.clock.now() + minutes(30);
    const transport = beforeEachSend(embedded({ broker: world.broker }), () =>
      world.clock.now() < backAtMs ? new Promise(() => undefined) : undefined,
    );
    const handle = () =>
      runtime
        .publisher(out)
        .publish(1)
        .then(() => success());
    const runtime: Runtime = await world.start({
      transport,
      handlers: [defineHandler({ ...BASE, timeoutMs, handle })],
    });
    await world.publish('in', 1);
    await world.clock.advanceBy(hours(1));

    expect(world.reports.at(-1)).toMatchObject({ outcome: 'success', attempt: 1 });
  },
);

it('"idempotent" runs the handler again after the broker rejects its output, and then replays the new output', async () => {
  const { world, numbers } = worldWithOutbox();
  const transport = beforeEachSend(embedded({ broker: world.broker }), (_, value) =>
    value === 1
      ? Promise.reject(new TransportError('MESSAGE_TOO_LARGE', 'too large', { retriable: false }))
      : undefined,
  );
  let runs = 0;
  const once = idempotent({ key: () => 'order', scope: 'once', store: memoryIdempotencyStore(), ttlMs: hours(9) });
  await world.start({
    transport,
    handlers: [defineHandler({ ...BASE, idempotent: once, handle: () => success(out.message(++runs)) })],
  });
  for (const copy of range(2)) {
    await world.publish('in', copy);
    await world.clock.advanceBy(hours(1));
  }

  expect(await numbers('out')).toEqual([2, 2]);
});

it('a prepared workflow start keeps its input and gets the onCreate attributes', async () => {
  const { world, outbox, add, numbers } = worldWithOutbox();
  const events = workflowEvents('billing');
  await world.start({ handlers: [], outbox, plugins: [{ name: 'region', onCreate: () => ({ region: 'eu' }) }] });
  const input = ['first'];
  const prepared = await outbox.prepare(events.message({ v: 1, id: 'a', kind: 'start', input } as never));
  input.push('later');
  add(prepared);
  await world.clock.advanceBy(seconds(2));

  expect(await numbers(events.name)).toMatchObject([{ input: ['first'], attributes: { region: 'eu' } }]);
});

it("a handler's own publishes inherit its correlation id, and share a message id only if they are equal", async () => {
  const { world } = worldWithOutbox();
  const handler = defineHandler({
    ...BASE,
    async handle({ properties }) {
      for (const language of ['en', 'de', 'en']) {
        await runtime.publisher(out).publish(1, { properties: { ...properties, language } });
      }
      return success();
    },
  });
  const runtime: Runtime = await world.start({ handlers: [handler], currentDelivery: true });
  await world.publish('in', 1, { properties: { 'pulsework-message-id': 'upstream' } });
  await world.clock.advanceBy(seconds(1));

  const stored = (await world.read('out')).map(({ properties }) => properties);
  const ids = stored.map((properties) => properties['pulsework-message-id']);
  expect(ids.map((id) => ids.indexOf(id))).toEqual([0, 1, 0]);
  expect(stored[1]).toMatchObject({ 'pulsework-correlation-id': '1:0:-1' });
});

it.each([
  ['shared', 2],
  ['exclusive', 1],
] as const)('a producer with %s access is opened %i times around an idle hour', async (accessMode, times) => {
  const { world } = worldWithOutbox();
  const transport = embedded({ broker: world.broker });
  const open = vi.spyOn(transport, 'publisher');
  const publisher = (await world.start({ transport, handlers: [] })).publisher(
    topic('out', { producer: { accessMode } }),
  );
  for (const n of range(2)) await Promise.all([publisher.publish(n), world.clock.advanceBy(hours(1))]);

  expect(open).toHaveBeenCalledTimes(times);
});

it.each<[string, Transport['isAutoCreationOff']]>([
  ['is off', async () => true],
  ['cannot be read now', () => Promise.reject(new TransportError('CONNECTION_LOST', 'down', { retriable: true }))],
  ['is unknown to the transport', undefined],
])('an idle producer keeps its topic alive if automatic creation %s', async (_, isAutoCreationOff) => {
  const { world } = worldWithOutbox();
  const transport = Object.assign(embedded({ broker: world.broker }), { isAutoCreationOff });
  const open = vi.spyOn(transport, 'publisher');
  const publisher = (await world.start({ transport, handlers: [] })).publisher(out);
  for (const n of range(2)) await Promise.all([publisher.publish(n), world.clock.advanceBy(hours(1))]);

  expect(open).toHaveBeenCalledTimes(1);
});

it('sendTimeoutMs ends the wait for a producer to open, and the messages are not sent later', async () => {
  const { world, numbers } = worldWithOutbox();
  const transport = embedded({ broker: world.broker });
  const open = transport.publisher.bind(transport);
  transport.publisher = (...args) => sleep(world.clock, seconds(5)).then(() => open(...args));
  const runtime = await world.start({ transport, handlers: [] });
  const publisher = runtime.publisher(topic('out', { producer: { sendTimeoutMs: seconds(3) } }));
  const results: unknown[] = [];
  const publish = (n: number) =>
    void publisher.publish(n).then(
      () => results.push('stored'),
      (error: unknown) => results.push((error as TransportError).code),
    );

  for (const n of [1, 2]) {
    publish(n);
    await world.clock.advanceBy(1_500);
  }
  expect(results).toEqual(['CALL_TIMED_OUT', 'CALL_TIMED_OUT']);
  publish(3);
  await world.clock.advanceBy(seconds(10));

  expect([results.at(-1), await numbers('out')]).toEqual(['stored', [3]]);
});

it('sendTimeoutMs does not end the wait for exclusive access', async () => {
  const { world, numbers } = worldWithOutbox();
  const exclusive = topic('out', { producer: { accessMode: 'wait-for-exclusive', sendTimeoutMs: seconds(3) } });
  const active = await world.start({ handlers: [] });
  const standby = await world.start({ handlers: [] });
  await active.publisher(exclusive).publish(1);
  const published = Promise.allSettled([standby.publisher(exclusive).publish(2)]);
  await world.clock.advanceBy(seconds(10));
  await Promise.all([active.close(), world.clock.advanceBy(seconds(1))]);

  expect(await published).toMatchObject([{ status: 'fulfilled' }]);
  expect(await numbers('out')).toEqual([1, 2]);
});
