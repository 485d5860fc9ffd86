// The recipes of docs/guides/integrations/embedded-broker.md. A durable broker has one process, which three runtimes share.
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { consoleLogger, days, defer, hours, minutes, poison, retryAfter, success, systemClock } from 'pulsework';
import { EmbeddedBroker, embedded, type BrokerOptions } from 'pulsework/embedded';
import { DeadLetters, startApplication, type PulseworkConfig } from 'pulsework/operations';
import { sqliteStore } from 'pulsework/sqlite';
import { FakeClock } from 'pulsework/testing';
import { wire } from 'pulsework/wire';
import { expect, it, onTestFinished } from 'vitest';
import { serveBroker } from '../../../src/pulsar/server/broker-server.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { ORDERS, billing, collectInto, distinct, orders, reader, receipts } from '../support/shop.js';

const logger = consoleLogger({ level: 'silent' });

function newFolder() {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-story-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

function copyOf(dir: string) {
  const copy = newFolder();
  cpSync(dir, copy, { recursive: true });
  return copy;
}

/** Each process has its own clock, so a process whose clock no longer advances does nothing more. */
async function startService(config: PulseworkConfig, dir = newFolder(), nowMs?: number, options: BrokerOptions = {}) {
  const clock = new FakeClock(nowMs);
  async function run<T>(work: Promise<T>) {
    const state = { isDone: false };
    const finish = () => void (state.isDone = true);
    work.then(finish, finish);
    while (!state.isDone) await clock.advanceBy(1);
    return work;
  }
  const broker = new EmbeddedBroker({ ...options, clock, store: sqliteStore({ dir }) });
  const runtimes: Awaited<ReturnType<typeof startApplication>>['runtime'][] = [];
  const stop = () => run(Promise.all(runtimes.map((runtime) => runtime.drain())).then(() => broker.close()));
  onTestFinished(stop);
  while (runtimes.length < 3) {
    runtimes.push((await run(startApplication({ ...config, logger }, embedded({ broker })))).runtime);
  }
  return {
    dir,
    clock,
    broker,
    run,
    stop,
    place: (placed: string[]) =>
      run(Promise.all(placed.map((id) => runtimes[0]!.publisher(orders).publish(id, { key: id })))),
    redrive: () => run(new DeadLetters({ ...config, logger, transport: embedded({ broker }) }).redrive()),
  };
}

type Service = Awaited<ReturnType<typeof startService>>;

/** Each returns the directory for the next process. */
const ENDINGS: [string, (service: Service) => Promise<string>][] = [
  ['a restart', ({ stop, dir }) => stop().then(() => dir)],
  // The files of a running process are what `kill -9` would leave.
  ['a crash', async ({ dir }) => copyOf(dir)],
  ['a backup and its restore', ({ stop, dir }) => stop().then(() => copyOf(dir))],
];

it.each(ENDINGS)('finished orders, waiting retries and dead letters keep their state through %s', async (_, end) => {
  const charged: string[] = [];
  const done = ORDERS.slice(0, 3);
  const waiting = ORDERS.slice(3, 6);
  const before = await startService(
    billing(
      (delivery) => {
        if (done.includes(delivery.payload)) return collectInto(charged)(delivery);
        return waiting.includes(delivery.payload) ? retryAfter(hours(1)) : poison('a bug');
      },
      { retryTopic: true },
    ),
  );
  await before.place(ORDERS);
  await before.clock.advanceBy(minutes(10));
  const fixed = billing(collectInto(charged), { retryTopic: true });
  const after = await startService(fixed, await end(before), before.clock.now());
  await after.clock.advanceBy(minutes(49));
  expect(charged.toSorted()).toEqual(done);
  await after.clock.advanceBy(minutes(2));
  expect(charged.toSorted()).toEqual([...done, ...waiting]);
  await after.redrive();
  await after.clock.advanceBy(minutes(1));
  expect(charged.toSorted()).toEqual(ORDERS);
});

it.each(ENDINGS)('a transactional handler shows each receipt once through %s', async (_, end) => {
  const read: string[] = [];
  const release = (isSlow: (id: string) => boolean) => {
    const charge = billing(
      ({ payload }) => (isSlow(payload) ? retryAfter(hours(1)) : success(receipts.message(payload))),
      {
        transactional: true,
      },
    );
    return { handlers: [...charge.handlers, ...reader(receipts, read).handlers] };
  };
  const before = await startService(release((id) => id > ORDERS[4]!));
  await before.place(ORDERS);
  await before.clock.advanceBy(minutes(1));
  const after = await startService(
    release(() => false),
    await end(before),
    before.clock.now(),
  );
  await after.clock.advanceBy(minutes(61));
  expect(read.toSorted()).toEqual(ORDERS);
});

it('a new release that starts too early fails with STORE_LOCKED, and leaves the running process unharmed', async () => {
  const charged: string[] = [];
  const config = billing(collectInto(charged));
  const old = await startService(config);
  await old.place(ORDERS.slice(0, 4));
  const early = startApplication(
    { ...config, logger },
    embedded({ store: sqliteStore({ dir: old.dir, busyTimeoutMs: 1 }) }),
  );
  await expect(early).rejects.toMatchObject({ code: 'START_FAILED', cause: { code: 'STORE_LOCKED' } });
  await old.place(ORDERS.slice(4));
  await old.stop();
  await (await startService(config, old.dir, old.clock.now())).clock.advanceBy(minutes(1));
  expect(charged.toSorted()).toEqual(ORDERS);
});

it('messageTtlMs counts the time in which the service was down', async () => {
  const charged: string[] = [];
  const options = { messageTtlMs: days(1) };
  const before = await startService(reader(receipts, []), newFolder(), undefined, options);
  before.broker.createSubscription('orders', 'billing');
  await before.place(ORDERS.slice(0, 4));
  await before.clock.advanceBy(hours(12));
  await before.place(ORDERS.slice(4));
  await before.stop();
  const after = await startService(reader(receipts, []), before.dir, before.clock.now() + hours(18), options);
  await after.clock.advanceBy(minutes(5));
  await after.stop();
  await (
    await startService(billing(collectInto(charged)), after.dir, after.clock.now(), options)
  ).clock.advanceBy(minutes(1));
  expect(charged.toSorted()).toEqual(ORDERS.slice(4));
});

it('three wire() workers finish their orders after the development server restarts', async () => {
  const charged: string[] = [];
  const dir = newFolder();
  async function startServer(port?: number) {
    const broker = new EmbeddedBroker({ clock: systemClock, store: sqliteStore({ dir }) });
    const server = await serveBroker(broker, { port });
    return { ...server, stop: () => server.close().then(() => broker.close()) };
  }
  let server = await startServer();
  onTestFinished(() => server.stop());
  const state = { isBankUp: false };
  const config = billing((delivery) => (state.isBankUp ? collectInto(charged)(delivery) : defer(50)));
  for (const placed of [ORDERS.slice(0, 3), ORDERS.slice(3, 6), ORDERS.slice(6)]) {
    const transport = wire({ serviceUrl: server.serviceUrl, reconnectMinMs: 10, reconnectMaxMs: 50 });
    const runtime = closedAfterTest((await startApplication({ ...config, logger }, transport)).runtime);
    for (const id of placed) await runtime.publisher(orders).publish(id);
  }
  await server.stop();
  server = await startServer(server.port);
  state.isBankUp = true;
  await expect.poll(() => distinct(charged)).toEqual(ORDERS);
});
