// The states, counts and commands of `Handlers`.
import {
  defineHandler,
  dependencyDown,
  hours,
  minutes,
  poison,
  retryAfter,
  seconds,
  success,
  topic,
  type HandlerOptions,
  type Outcome,
} from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { Handlers } from 'pulsework/operations';
import { expect, it } from 'vitest';
import { startFleet } from '../../stories/support/story.js';

function handlerOf(name: string, options: HandlerOptions = {}) {
  return defineHandler({
    name,
    source: 'orders',
    subscription: name,
    ...options,
    handle({ payload }) {
      if (payload === 'slow') return new Promise<never>(() => undefined);
      if (payload === 'later') return retryAfter(hours(1));
      if (payload === 'outage') return dependencyDown('bank');
      return payload === 'bad' ? poison('card stolen') : success();
    },
  });
}

async function start(options?: HandlerOptions) {
  const fleet = await startFleet({ status: true, handlers: [handlerOf('charge', options)] }, { workers: 2 });
  const call = <T>(command: (handlers: Handlers) => Promise<T>) =>
    fleet.operate((config, transport) => command(new Handlers({ ...config, transport })));
  const status = () => fleet.advanceBy(seconds(5)).then(() => call((handlers) => handlers.status()));
  return { fleet, call, status };
}

it.each([false, true])(
  'counts delayed messages, retries and dead letters with retryTopic %s, also without workers',
  async (retryTopic) => {
    const { fleet, status } = await start({ retryTopic });
    await fleet.publish('orders', 'good', { deliverAfterMs: hours(1) });
    for (const order of ['good', 'later', 'later', 'bad']) await fleet.publish('orders', order);
    expect(await status()).toMatchObject([{ state: 'running', waiting: 3, running: 0, dead: 1 }]);

    await fleet.scale(0);

    expect(await status()).toMatchObject([{ state: 'offline', waiting: 3, running: 0, dead: 1 }]);
  },
);

it.each([
  { batches: 10, size: 100, concurrency: 16, waiting: 10 },
  { batches: 16, size: 100, concurrency: 16, waiting: 16 },
  { batches: 1, size: 100, concurrency: 1, waiting: 1 },
  { batches: 1, size: 5, concurrency: 16, waiting: 0 },
  { batches: 16, size: 1, concurrency: 16, waiting: 0 },
  { batches: 20, size: 1, concurrency: 16, waiting: 4 },
])(
  'counts $waiting waiting for $batches producer batches of $size with concurrency $concurrency',
  async ({ batches, size, concurrency, waiting }) => {
    const { fleet, status } = await start({ concurrency });
    await fleet.scale(1);
    const orders = topic<string>('orders', { producer: { batching: size > 1 } });
    const publisher = fleet.workers[0]!.runtime.publisher(orders);
    for (let batch = 0; batch < batches; batch++) {
      await fleet.run(Promise.all(Array.from({ length: size }, () => publisher.publish('slow'))));
    }

    expect(await status()).toMatchObject([{ waiting, running: Math.min(concurrency, batches * size) }]);
  },
);

it('counts no message as waiting if runs have ended since the last report', async () => {
  const endings: (() => void)[] = [];
  const handle = () => new Promise<Outcome>((resolve) => endings.push(() => resolve(success())));
  const handlers = [defineHandler({ name: 'charge', source: 'orders', subscription: 'billing', handle })];
  const fleet = await startFleet({ status: true, handlers }, { workers: 1 });
  for (let order = 0; order < 8; order++) await fleet.publish('orders', order);
  await fleet.advanceBy(seconds(6));

  for (const end of endings.slice(0, 3)) end();
  await fleet.advanceBy(500);

  const status = await fleet.operate((config, transport) => new Handlers({ ...config, transport }).status());
  expect(status).toMatchObject([{ waiting: 0, running: 8 }]);
});

it.each([
  { payloads: ['good', 'good', 'good', 'slow'], concurrency: 16, waiting: 0, running: 1 },
  { payloads: ['slow', 'bad', 'slow', 'good'], concurrency: 16, waiting: 0, running: 2 },
  { payloads: ['good', 'later', 'slow'], concurrency: 16, waiting: 1, running: 1 },
  { payloads: ['good', 'slow', 'good'], concurrency: 1, waiting: 1, running: 1 },
])(
  'counts $waiting waiting for the producer batch $payloads with concurrency $concurrency',
  async ({ payloads, concurrency, waiting, running }) => {
    const { fleet, status } = await start({ concurrency });
    await fleet.scale(1);
    const publisher = fleet.workers[0]!.runtime.publisher(topic<string>('orders', { producer: { batching: true } }));
    await fleet.run(Promise.all(payloads.map((payload) => publisher.publish(payload))));

    expect(await status()).toMatchObject([{ waiting, running }]);
  },
);

it("tells an outage from an operator's pause", async () => {
  const { fleet, call, status } = await start();
  await fleet.publish('orders', 'outage');
  expect(await status()).toMatchObject([{ state: 'degraded', reason: expect.stringContaining('bank') as string }]);

  await call((handlers) => handlers.pause('charge', { reason: 'incident' }));

  expect(await status()).toMatchObject([{ state: 'paused', reason: 'incident' }]);
});

it('releases and skips blocked keys, and a repeated skip by id leaves the next message', async () => {
  const { fleet, call, status } = await start({ type: 'key-shared', ordering: 'key', onDeadLetter: 'block-key' });
  for (const key of ['ann', 'ann', 'bob']) await fleet.publish('orders', 'bad', { key });
  const [blocked] = await status();
  expect(blocked).toMatchObject({ state: 'degraded', waiting: 3, blockedKeys: { length: 2 } });
  const { messageId } = blocked!.blockedKeys.find(({ key }) => key === 'ann')!;

  expect(await call((handlers) => handlers.skip('charge', messageId))).toMatchObject({ unblocked: 1 });
  expect(await call((handlers) => handlers.skip('charge', messageId))).toMatchObject({ unblocked: 0 });
  expect(await call((handlers) => handlers.release('charge', 'bob'))).toMatchObject({ unblocked: 1 });
  expect(await call((handlers) => handlers.release('charge', { all: true }))).toMatchObject({ unblocked: 2 });
  expect(await status()).toMatchObject([{ waiting: 2, dead: 1 }]);
});

it('skips a message by its id although the status lists only the first blocked keys', async () => {
  const { fleet, call, status } = await start({ type: 'key-shared', ordering: 'key', onDeadLetter: 'block-key' });
  await fleet.scale(1);
  for (let key = 0; key < 12; key++) await fleet.publish('orders', 'bad', { key: `account-${key}` });
  const listed = (await status())[0]!.blockedKeys.map(({ messageId }) => messageId);
  const blocked = fleet.workers[0]!.runtime.subscription('charge', 'orders').blockedKeys();
  const { messageId } = blocked.find((each) => !listed.includes(each.messageId))!;

  expect(await call((handlers) => handlers.skip('charge', messageId))).toMatchObject({ unblocked: 1 });
  expect(await call((handlers) => handlers.skip('charge', messageId))).toMatchObject({ unblocked: 0 });
  expect(await status()).toMatchObject([{ dead: 1 }]);
});

it('does not count runs or confirm a pause beside a worker without status', async () => {
  const { fleet, call, status } = await start();
  await fleet.scale(3, { handlers: [handlerOf('charge')] });

  expect(await status()).toMatchObject([
    { running: undefined, whyUnknown: { running: 'a worker does not report its status' } },
  ]);
  expect((await call((handlers) => handlers.pause('charge'))).unconfirmed).toHaveLength(1);
});

it('counts runs again once a crashed worker has disconnected', async () => {
  const { fleet, status } = await start();
  fleet.worker(1).crash();
  await fleet.advanceBy(minutes(1));

  expect(await status()).toMatchObject([{ state: 'running', running: 0 }]);
});

it('says why a broadcast has no count of waiting messages', async () => {
  const { status } = await start({ type: 'broadcast' });

  expect(await status()).toMatchObject([
    { waiting: undefined, running: 0, whyUnknown: { waiting: 'the workers of a broadcast share no backlog' } },
  ]);
});

it('covers the other applications of the namespace only if it has no config', async () => {
  const { fleet, call, status } = await start();
  await fleet.startService({ status: true, handlers: [handlerOf('audit')] });

  expect(await status()).toMatchObject([{ handler: 'charge' }]);
  await expect(call((handlers) => handlers.pause('audit'))).rejects.toThrow('there is no such handler "audit"');
  expect(await fleet.operate((_, transport) => new Handlers({ transport }).status())).toMatchObject([
    {
      handler: 'audit',
      waiting: 0,
      dead: undefined,
      whyUnknown: { dead: expect.stringContaining('config') as string },
    },
    { handler: 'charge' },
  ]);
});

it('rejects during a broker outage, and leaves no reader open on a shared transport', async () => {
  const { fleet, status } = await start();
  const reconnect = fleet.isolateBroker();
  await expect(status()).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
  reconnect();
  await fleet.advanceBy(minutes(1));
  const handlers = new Handlers({ transport: embedded({ broker: fleet.broker }) });

  await fleet.run(Promise.allSettled([handlers.status(), handlers.pause('charge'), handlers.pause('unknown')]));

  expect(fleet.broker.stats('pulsework-status').subscriptions.size).toBe(0);
});

it('rejects invalid arguments', async () => {
  const { call } = await start();

  expect(() => new Handlers({ handlers: [handlerOf('charge')], transport: embedded() })).toThrow('add "status: true"');
  // @ts-expect-error The transport is required.
  expect(() => new Handlers({})).toThrow('"transport"');
  // @ts-expect-error A missing key must not release all keys.
  await expect(call((handlers) => handlers.release('charge'))).rejects.toThrow('the key must be a string');
  // @ts-expect-error The reason is a string.
  await expect(call((handlers) => handlers.pause('charge', { reason: 7 }))).rejects.toThrow(
    '"reason" must be a string',
  );
  await expect(call((handlers) => handlers.resume('charge', { timeoutMs: -1 }))).rejects.toThrow('"timeoutMs"');
});
