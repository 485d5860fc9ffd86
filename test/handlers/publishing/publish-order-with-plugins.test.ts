// The messages of one outcome reach their topic in order, however long their `aroundPublish` hooks take.
import { AsyncLocalStorage } from 'node:async_hooks';
import { expect, it } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import { EmbeddedBroker, embedded, memoryMetadataStore } from '../../../src/embedded.js';
import {
  defineHandler,
  fixedBackoff,
  jsonCodec,
  seconds,
  success,
  topic,
  type Plugin,
  type PublishRequest,
  type Transport,
} from '../../../src/index.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';

const out = topic<number>('out');
const numberOf = ({ message }: PublishRequest): number => jsonCodec.decode(message.payload!) as number;

/** Returns 0, 1 and 2 from one run, and reads what the topic has after `ms`. */
async function publishThrough(world: World, plugins: Plugin[], ms: number, transport?: Transport): Promise<unknown[]> {
  const handler = defineHandler({
    ...{ name: 'h', source: topic('in'), subscription: 's', redelivery: { backoff: fixedBackoff(10) } },
    handle: () => success(...[0, 1, 2].map((n) => out.message(n))),
  });
  await world.start({ handlers: [handler], plugins, ...(transport && { transport }) });
  await world.publish('in', 1);
  await world.clock.advanceBy(ms);
  return (await world.read('out')).map(payloadOf);
}

function upload({ clock }: World, durationsMs: readonly number[]): Plugin {
  return {
    name: 'upload',
    aroundPublish: (request, next) => sleep(clock, durationsMs[numberOf(request)]!).then(() => next(request)),
  };
}

/** Lets one publish run at a time. */
function oneAtATime(): NonNullable<Plugin['aroundPublish']> {
  let last = Promise.resolve();
  return (request, next) => (last = last.catch(() => undefined).then(() => next(request)));
}

it('the hooks run together, and the messages are sent in order', async () => {
  const world = new World();
  expect(await publishThrough(world, [upload(world, [300, 200, 100])], 310)).toEqual([0, 1, 2]);
});

it('a hook that takes a minute keeps its place, and no attempt fails', async () => {
  const world = new World();
  expect(await publishThrough(world, [upload(world, [0, seconds(60), 0])], seconds(61))).toEqual([0, 1, 2]);
  expect(world.reports).toMatchObject([{ outcome: 'success', attempt: 1 }]);
});

it('a later plugin that runs one publish at a time causes no delay', async () => {
  const world = new World();
  const plugins = [upload(world, [300, 200, 100]), { name: 'limit', aroundPublish: oneAtATime() }];
  expect(await publishThrough(world, plugins, 310)).toEqual([0, 1, 2]);
});

it('a hook that holds a lock gives way to an earlier message that needs it', async () => {
  const world = new World();
  const slow = upload(world, [300, 200, 100]);
  const locked = oneAtATime();
  const both: Plugin = {
    name: 'both',
    aroundPublish: (request, next) => slow.aroundPublish!(request, (uploaded) => locked(uploaded, next)),
  };
  expect(await publishThrough(world, [both], seconds(6))).toEqual([0, 1, 2]);
  expect(world.reports).toMatchObject([{ outcome: 'success', attempt: 1 }]);
});

class TransactionalWorld extends World {
  override readonly broker = new EmbeddedBroker({ clock: this.clock, transactions: { store: memoryMetadataStore() } });
}

/** Publishes `count` messages for each input in a transaction. Returns the published messages after `ms`. */
async function commitThrough(world: World, plugin: Plugin, inputs: number, count: number, ms: number) {
  const handler = defineHandler({
    ...{ name: 'h', source: topic('in'), subscription: 's', transactional: true },
    handle: () => success(...Array.from({ length: count }, (_, n) => out.message(n))),
  });
  await world.start({ handlers: [handler], plugins: [plugin] });
  for (let input = 0; input < inputs; input++) await world.publish('in', input);
  await world.clock.advanceBy(ms);
  return (await world.read('out')).map(payloadOf);
}

it.each([0, 100])('concurrent transactions commit if their hooks work for %i ms under one lock', async (lockedMs) => {
  const world = new TransactionalWorld();
  const slow = upload(world, [300, 200, 100]);
  const locked = oneAtATime();
  const both: Plugin = {
    name: 'both',
    aroundPublish: (request, next) =>
      slow.aroundPublish!(request, (uploaded) =>
        locked(uploaded, (held) => sleep(world.clock, lockedMs).then(() => next(held))),
      ),
  };

  expect(await commitThrough(world, both, 6, 3, seconds(9))).toHaveLength(18);
  expect(world.reports).toMatchObject(Array.from({ length: 6 }, () => ({ outcome: 'success', attempt: 1 })));
});

it('one slow hook does not make the others of its transaction run one at a time', async () => {
  const world = new TransactionalWorld();
  const durationsMs = Array.from({ length: 20 }, (_, n) => (n === 0 ? seconds(7) : 500));

  expect(await commitThrough(world, upload(world, durationsMs), 1, 20, seconds(8))).toEqual([...durationsMs.keys()]);
});

it('no later message is sent after a hook has failed', async () => {
  const world = new World();
  let failures = 0;
  const flaky: Plugin = {
    name: 'flaky',
    async aroundPublish(request, next) {
      if (numberOf(request) === 1 && failures++ === 0) throw new Error('the upload failed');
      await next(request);
    },
  };
  expect(await publishThrough(world, [flaky], 100)).toEqual([0, 0, 1, 2]);
  expect(world.reports[0]?.failure?.reason).toContain('the upload failed');
});

it('a hook need not await next', async () => {
  const world = new World();
  const careless: Plugin = {
    name: 'careless',
    async aroundPublish(request, next) {
      if (numberOf(request) === 0) await sleep(world.clock, 50);
      void next(request);
    },
  };
  expect(await publishThrough(world, [careless], 60)).toEqual([0, 1, 2]);
  expect(world.reports).toMatchObject([{ outcome: 'success', attempt: 1 }]);
});

it('a message keeps its place if a hook moves it to a producer that opens slowly', async () => {
  const world = new World();
  const transport = embedded({ broker: world.broker });
  const open = transport.publisher.bind(transport);
  transport.publisher = (name, request) =>
    sleep(world.clock, request?.chunking === true ? 100 : 0).then(() => open(name, request));
  const chunk: Plugin = {
    name: 'chunk',
    aroundPublish: (request, next) =>
      next(
        numberOf(request) === 1
          ? { ...request, message: { ...request.message, producer: { chunking: true } } }
          : request,
      ),
  };
  expect(await publishThrough(world, [chunk], 200, transport)).toEqual([0, 1, 2]);
});

it('a later plugin sees the asynchronous context of its own message', async () => {
  const world = new World();
  const storage = new AsyncLocalStorage<number>();
  const seen: unknown[] = [];
  const plugins: Plugin[] = [
    { name: 'enter', aroundPublish: (request, next) => storage.run(numberOf(request), () => next(request)) },
    upload(world, [300, 200, 100]),
    { name: 'read', aroundPublish: (request, next) => (seen.push(storage.getStore()), next(request)) },
  ];
  await publishThrough(world, plugins, 310);
  storage.disable();

  expect(seen).toEqual([0, 1, 2]);
});

it('slow hooks run together for two attempts, and then one at a time', async () => {
  const world = new TransactionalWorld();
  const starts: string[] = [];
  const startMs = world.clock.now();
  const slowFirst: Plugin = {
    name: 'slow-first',
    async aroundPublish(request, next) {
      const n = numberOf(request);
      const second = Math.floor((world.clock.now() - startMs) / 1_000);
      starts.push(`${n} at ${second}`);
      // The oldest unsent message is the slow one of each try.
      if (second === 6 * n) await sleep(world.clock, seconds(n < 2 ? 6 : 1));
      await next(request);
    },
  };
  const handler = defineHandler({
    ...{ name: 'h', source: topic('in'), subscription: 's', transactional: { timeoutMs: seconds(60) } },
    handle: () => success(...[0, 1, 2, 3].map((n) => out.message(n))),
  });
  await world.start({ handlers: [handler], plugins: [slowFirst] });
  await world.publish('in', 1);
  await world.clock.advanceBy(seconds(14));

  expect((await world.read('out')).map(payloadOf)).toEqual([0, 1, 2, 3]);
  expect(starts).toEqual(['0 at 0', '1 at 0', '2 at 0', '3 at 0', '1 at 6', '2 at 6', '3 at 6', '2 at 12', '3 at 13']);
});
