// What an operator reads during an outage: few warnings, summaries, paired ends, and unbroken traces.
import { defineHandler, poison, skip, success, topic, type AttemptStore, type RuntimeOptions } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { openTelemetry } from 'pulsework/otel';
import { expect, it } from 'vitest';
import { memoryAttemptStore } from '../../../src/stores/memory/memory-attempt-store.js';
import { CutTransport } from '../../support/fakes/cut-transport.js';
import { OtelSdk } from '../../support/fixtures/otel-sdk.js';
import { World } from '../../support/fixtures/runtime-world.js';

const receipts = topic<number>('receipts');
const HANDLERS = 4;

/** Each handler has its own source and output topic, and dead-letters one message in ten. */
async function startOutage(options: Partial<RuntimeOptions> = {}) {
  const world = new World();
  const cut = new CutTransport(embedded({ broker: world.broker }));
  const handlers = Array.from({ length: HANDLERS }, (_, n) =>
    defineHandler({
      name: `charge-${n}`,
      source: topic<number>(`orders-${n}`),
      subscription: 'billing',
      redact: n % 2 === 0 ? (text: string) => text : undefined,
      handle: ({ payload }) => (payload % 10 === 0 ? poison('bad') : success(topic(`receipts-${n}`).message(payload))),
    }),
  );
  const runtime = await world.start({ transport: cut.transport, handlers, ...options });
  const fail = async () => {
    cut.publishFails = true;
    for (let n = 0; n < HANDLERS * 20; n++) await world.publish(`orders-${n % HANDLERS}`, Math.floor(n / HANDLERS));
  };
  const lines = (level: string) => world.log.filter((line) => line.level === level);
  await fail();
  return { world, cut, runtime, fail, lines };
}

it('a long publish failure logs one warning and then summaries, and each "progress stalled" gets a matching "stall ended"', async () => {
  const { world, cut, runtime, lines } = await startOutage();

  await world.clock.advanceBy(100_000);
  expect(runtime.stalls().length).toBeGreaterThanOrEqual(2 * HANDLERS);
  expect(lines('error')).toEqual([]);
  expect(lines('warn').map(({ message }) => message)).toEqual([
    expect.stringMatching(/^(publishing failed|dead letter not published)/),
    'progress stalled',
    'progress stalled',
    expect.stringContaining('still'),
    expect.stringContaining('still'),
  ]);
  const summaries = Object.assign(
    {},
    ...lines('warn')
      .slice(3)
      .map(({ fields }) => fields),
  ) as object;
  expect(summaries).toMatchObject({
    failures: { 'publishing failed': expect.any(Number) as number },
    stalls: expect.arrayContaining([expect.objectContaining({ kind: 'paused', count: HANDLERS })]) as unknown,
  });

  cut.publishFails = false;
  await world.clock.advanceBy(130_000);
  const ids = (level: string, text: string) =>
    lines(level).flatMap(({ message, fields }) => (message === text ? [fields['stallId']] : []));
  expect(runtime.stalls()).toEqual([]);
  expect(ids('warn', 'progress stalled')).toEqual([1, 2]);
  expect(ids('info', 'stall ended').toSorted()).toEqual([1, 2]);
  // The idle producer has a timer until it closes.
  await world.clock.advanceBy(20 * 60_000);
  expect(world.clock.pendingTimers).toEqual([]);
});

it('a new warning is logged when publishing fails again after it had recovered', async () => {
  const { world, cut, fail, lines } = await startOutage();
  await world.clock.advanceBy(1_000);
  cut.publishFails = false;
  await world.clock.advanceBy(300_000);
  expect(lines('warn')).toHaveLength(1);

  await fail();
  await world.clock.advanceBy(1_000);

  expect(lines('warn')).toHaveLength(2);
});

it('maxLogRepeats: Infinity logs every failed call as a warning', async () => {
  const { world, lines } = await startOutage({ maxLogRepeats: Infinity });

  await world.clock.advanceBy(100);

  expect(lines('warn').length).toBeGreaterThan(10 * HANDLERS);
});

it('the "progress stalled" warning names the store or broker that has not responded', async () => {
  const world = new World();
  world.endsEarly = true;
  const attemptStore: AttemptStore = Object.assign(memoryAttemptStore(), {
    begin: () => new Promise<void>(() => undefined),
  });
  const cut = new CutTransport(embedded({ broker: world.broker }));
  const handlers = [
    defineHandler({ name: 'charge', source: 'orders', subscription: 'billing', handle: () => success() }),
  ];
  const runtime = await world.start({ transport: cut.transport, handlers, attemptStore });
  cut.publishHangs = true;

  await world.publish('orders', 1);
  runtime
    .publisher(receipts)
    .publish(1)
    .catch(() => undefined);
  await world.clock.advanceBy(10_000);

  const stalled = world.log.filter(({ message }) => message === 'progress stalled');
  expect(stalled.map(({ fields }) => fields['dependency']).toSorted()).toEqual(['the attempt store', 'the broker']);
  expect(runtime.stalls().map(({ reason }) => reason)).toContain(
    'recording an attempt has not received a response from the attempt store',
  );
});

it('a skipped message is logged at debug level', async () => {
  const world = new World();
  const handle = () => skip('not for us');
  await world.start({
    handlers: [defineHandler({ name: 'charge', source: 'orders', subscription: 'billing', handle })],
  });

  await world.publish('orders', 1);
  await world.clock.advanceBy(1_000);

  expect(world.log.filter(({ fields }) => fields['outcome'] === 'skip').map(({ level }) => level)).toEqual(['debug']);
});

it('a publish that is repeated after a redelivery continues the trace of its input', async () => {
  const world = new World();
  const { tracerProvider, propagator } = new OtelSdk();
  const cut = new CutTransport(embedded({ broker: world.broker }));
  let runs = 0;
  const handle = () => success(receipts.message(++runs));
  const handlers = [defineHandler({ name: 'charge', source: 'orders', subscription: 'billing', handle })];
  await world.start({ transport: cut.transport, handlers, telemetry: openTelemetry({ tracerProvider, propagator }) });
  const traceId = '7'.repeat(32);
  cut.publishFails = true;
  await world.publish('orders', 1, { properties: { traceparent: `00-${traceId}-${'1'.repeat(16)}-01` } });
  await world.clock.advanceBy(100);

  await cut.links[0]?.cut();
  await world.clock.advanceBy(5_000);
  cut.publishFails = false;
  await cut.links[0]?.open();
  await world.clock.advanceBy(70_000);

  const stored = await world.read('receipts');
  expect([runs, stored.map(({ properties }) => properties['traceparent']?.split('-')[1])]).toEqual([1, [traceId]]);
});
