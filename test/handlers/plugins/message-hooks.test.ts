// The hooks that act on a message as it is created and before it is decoded.
import {
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  fixedBackoff,
  poison,
  success,
  textCodec,
  topic,
  type Clock,
  type Creation,
  type Delivery,
  type HandlerOptions,
  type Outcome,
  type Plugin,
} from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { memoryOutbox, testRuntime, type TestRuntimeOptions } from 'pulsework/testing';
import { expect, it, onTestFinished, vi } from 'vitest';
import { AsyncOutbox } from '../../../src/handlers/effects/outbox.js';
import { systemClock } from '../../../src/system/system-clock.js';
import { DeadLetterWorld } from '../../support/fixtures/dead-letter-world.js';

const notes = topic('notes', { codec: textCodec });
const replies = topic('replies', { codec: textCodec });
const reading = { name: 'read', source: notes, subscription: 'read' };
const redelivery = { backoff: fixedBackoff(1_000), maxDeliveries: 2 };
const stamp: Plugin = { name: 'stamp', onCreate: () => ({ tenant: 'acme', absent: undefined }) };

async function start(plugins: readonly Plugin[], own: HandlerOptions = {}, config: Partial<TestRuntimeOptions> = {}) {
  const received: string[] = [];
  const handle = ({ payload }: Delivery<string>): Outcome => (received.push(payload), success(replies.message('ok')));
  const handlers = [defineHandler({ ...reading, redelivery, publishes: [replies], handle, ...own })];
  const kit = await testRuntime({ handlers, plugins, ...config });
  onTestFinished(() => kit.close());
  return { kit, received };
}

function appending(name: string): Plugin {
  return { name, onReceive: async ({ message }) => Buffer.concat([message.payload ?? Buffer.of(), Buffer.from(name)]) };
}

it("onReceive runs in reverse order, and a handler's own plugins run last", async () => {
  const keeping: Plugin = { name: 'keeping', onReceive: () => undefined };
  const { kit, received } = await start([appending('a'), keeping, appending('b')], { plugins: [appending('c')] });

  await kit.publish(notes, '>');
  await kit.settled();

  expect(received).toEqual(['>bac']);
});

it('a failing onReceive uses attempts, and cannot change the dead letter', async () => {
  const onReceive: Plugin['onReceive'] = ({ message, attempt }) => {
    message.payload?.fill(0);
    throw new Error(`unavailable on attempt ${attempt}`);
  };
  const { kit, received } = await start([{ name: 'p', onReceive }]);

  await kit.publish(notes, 'original');
  await kit.advanceBy(5_000);

  expect(received).toEqual([]);
  expect(kit.deadLetters(notes)).toMatchObject([
    { payload: 'original', cause: 'redeliveries-exhausted', reason: 'unavailable on attempt 2' },
  ]);
});

it.each<[string, NonNullable<Plugin['onReceive']>, HandlerOptions, string]>([
  ['returns a string', () => 'text' as never, {}, 'plugin "p": onReceive must return a Uint8Array'],
  ['exceeds maxPayloadBytes', () => new Uint8Array(11), { maxPayloadBytes: 10 }, '11 bytes exceeds "maxPayloadBytes"'],
  [
    'outlasts the timeout',
    ({ signal }) => new Promise((resolve) => signal.addEventListener('abort', () => resolve(undefined))),
    { timeoutMs: 100 },
    '100 ms',
  ],
])('the handler does not run if onReceive %s', async (_, onReceive, options, reason) => {
  const { kit, received } = await start([{ name: 'p', onReceive }], options);

  await kit.publish(notes, 'a');
  await kit.advanceBy(5_000);

  expect(received).toEqual([]);
  expect(kit.deadLetters(notes)[0]?.reason).toContain(reason);
});

it('batch.maxBytes counts restored payloads', async () => {
  const sizes: number[] = [];
  const batch = { maxMessages: 10, maxBytes: 200 };
  const handlers = [defineHandler({ ...reading, batch, handle: (all) => (sizes.push(all.length), success()) })];
  const { kit } = await start([{ name: 'p', onReceive: () => Buffer.alloc(100, 'x') }], {}, { handlers });

  await Promise.all(['a', 'b', 'c', 'd'].map((text) => kit.publish(notes, text)));
  await kit.advanceBy(5_000);

  expect(sizes).toEqual([2, 2]);
});

it('a batch handler holds at most concurrency × batch.maxMessages restored payloads', async () => {
  let held = 0;
  let mostHeld = 0;
  const onReceive = (): Uint8Array => ((mostHeld = Math.max(mostHeld, ++held)), Buffer.alloc(100, 'x'));
  const handler = defineHandler({
    ...reading,
    concurrency: 2,
    prefetch: 50,
    batch: { maxMessages: 5, maxBytes: 200 },
    async handle(all) {
      await new Promise<void>((resolve) => kit.clock.setTimer(100, resolve));
      held -= all.length;
      return success();
    },
  });
  const { kit } = await start([{ name: 'p', onReceive }], {}, { handlers: [handler] });

  await Promise.all(Array.from({ length: 50 }, () => kit.publish(notes, 'a')));
  await kit.advanceBy(10_000);

  expect([mostHeld, held, kit.outcomes().length]).toEqual([10, 0, 50]);
});

/** Delays `onReceive` for the payload "slow". */
function slowToRestore(delayMs: number): Plugin {
  let clock: Clock;
  return {
    name: 'slow',
    onStart: (runtime) => void (clock = runtime.clock),
    onReceive: ({ message }) =>
      String(Buffer.from(message.payload ?? [])) === 'slow'
        ? new Promise((resolve) => clock.setTimer(delayMs, () => resolve(undefined)))
        : undefined,
  };
}

/** Publishes four messages of one key to a batch handler. @returns each payload with its attempt, in handler order. */
async function runBatches(plugin: Plugin, options: HandlerOptions, batch = {}): Promise<string[]> {
  const runs: string[] = [];
  const handler = defineHandler({
    ...reading,
    ...options,
    redelivery,
    batch: { maxMessages: 10, ...batch },
    handle: (all) => (runs.push(...all.map(({ payload, attempt }) => `${payload}#${attempt}`)), success()),
  });
  const { kit } = await start([plugin], {}, { handlers: [handler] });
  for (const text of ['a', 'slow', 'b', 'c']) await kit.runtime.publisher(notes).publish(text, { key: 'k' });
  await kit.advanceBy(10_000);
  return runs;
}

it.each<[HandlerOptions, object]>([
  [{ type: 'exclusive' }, {}],
  [{ type: 'failover' }, {}],
  [{ type: 'key-shared', ordering: 'key' }, { maxMessagesPerKey: 10 }],
])('a slow onReceive keeps the publish order of a batch handler with %j', async (options, batch) => {
  expect(await runBatches(slowToRestore(500), options, batch)).toEqual(['a#1', 'slow#1', 'b#1', 'c#1']);
});

it('a hanging onReceive uses no attempt of the batched messages behind it', async () => {
  const runs = await runBatches(slowToRestore(60_000), { type: 'exclusive', timeoutMs: 1_000 });

  expect(runs).toEqual(['a#1', 'b#1', 'c#1']);
});

it('a slow onReceive delays no other message of a batch handler on a Shared subscription', async () => {
  expect(await runBatches(slowToRestore(500), { type: 'shared' })).toEqual(['a#1', 'b#1', 'c#1', 'slow#1']);
});

it('onCreate sees the handled message as the parent, and keeps the properties that are already set', async () => {
  const seen: Creation[] = [];
  const { kit } = await start([stamp, { name: 'watch', onCreate: (creation) => void seen.push(creation) }]);

  await kit.runtime.publisher(notes).publish('a', { properties: { tenant: 'own' } });
  await kit.settled();

  expect(seen).toEqual([
    { kind: 'message', name: 'notes', properties: { tenant: 'own' }, parentProperties: undefined },
    { kind: 'message', name: 'replies', properties: { tenant: 'acme' }, parentProperties: { tenant: 'own' } },
  ]);
  expect(kit.published(replies)[0]?.properties).toMatchObject({ tenant: 'acme' });
});

it.each([
  [Promise.resolve({}), 'must be synchronous'],
  [{ tenant: 1 }, 'must return an object with string values'],
  [new Map([['tenant', 'acme']]), 'must return an object with string values'],
])('if onCreate returns %o, a publish rejects and a handler is retried', async (result, problem) => {
  const { kit } = await start([{ name: 'p', onCreate: () => result as never }]);

  await expect(kit.runtime.publisher(notes).publish('a')).rejects.toThrow(`plugin "p": onCreate ${problem}`);
  await kit.publish(notes, 'b');
  await kit.advanceBy(5_000);

  expect(kit.deadLetters(notes)).toMatchObject([{ payload: 'b', cause: 'redeliveries-exhausted' }]);
  expect(kit.published(replies)).toEqual([]);
});

it('onCreate runs once for a prepared outbox message', async () => {
  const outbox = memoryOutbox();
  const onCreate = vi.fn<NonNullable<Plugin['onCreate']>>(() => ({ tenant: 'acme' }));
  const { kit } = await start([{ name: 'p', onCreate }], {}, { outbox });
  const tx = outbox.begin();

  outbox.add(tx, await outbox.prepare(replies.message('a')));
  tx.commit();
  await kit.advanceBy(5_000);

  expect(kit.published(replies)).toMatchObject([{ properties: { tenant: 'acme' } }]);
  expect(onCreate).toHaveBeenCalledTimes(1);
});

it('an outbox without a runtime calls the plugins passed to open, and reaches its store synchronously', async () => {
  const { store } = memoryOutbox();
  const append = vi.spyOn(store, 'append');
  const outbox = new AsyncOutbox(store, systemClock);
  await outbox.open({ plugins: [stamp] });

  const adding = outbox.add(store.begin(), notes.message('a'));

  expect(append.mock.calls[0]?.[1][0]?.headers).toContain('"tenant":"acme"');
  await adding;
  expect(() => outbox.open({ plugins: stamp as never })).toThrow('"plugins" must be an array of plugins');
});

it('a redrive calls onReceive, and onCreate for the messages that the handler adds to an outbox', async () => {
  const { broker } = embedded();
  const world = new DeadLetterWorld(() => embedded({ broker }));
  const outbox = memoryOutbox();
  const append = vi.spyOn(outbox.store, 'append');
  await world.store(1);
  world.outcome = ({ payload }) => {
    outbox.add(outbox.begin(), notes.message('a'));
    return payload === 'restored' ? success() : poison('not restored');
  };
  const plugins = [stamp, { name: 'restore', onReceive: () => Buffer.from('"restored"') }];

  await world.letters(undefined, { outbox, plugins }).redrive({});

  expect(world.runs.map(({ payload }) => payload)).toEqual(['restored']);
  expect(append.mock.calls[0]?.[1][0]?.headers).toContain('"tenant":"acme"');
});

it('onReceive sees the ordinary messages of a topic that is named like an event topic', async () => {
  const source = topic('pulsework-workflow-audit', { codec: textCodec });
  const received: string[] = [];
  const handle = ({ payload }: Delivery<string>): Outcome => (received.push(payload), success());
  const { kit } = await start([appending('a')], {}, { handlers: [defineHandler({ ...reading, source, handle })] });

  await kit.publish(source, '>');
  await kit.settled();

  expect(received).toEqual(['>a']);
});

it('onCreate runs for the outbox messages of an effects handler, even if another process is the relay', async () => {
  const outbox = memoryOutbox();
  const append = vi.spyOn(outbox.store, 'append');
  const tx = outbox.begin();
  const done = (): Promise<void> => Promise.resolve();
  const begun = { kind: 'begun', transaction: { tx, commit: done, rollback: done } } as const;
  const inbox = effects({
    key: brokerMessageKey,
    ttlMs: days(1),
    scope: 'inbox',
    store: { name: 'memory', open: done, begin: () => Promise.resolve(begun) },
  });
  const handle = (): Outcome => (outbox.add(tx, replies.message('ok')), success());
  const { kit } = await start([stamp], {}, { handlers: [defineHandler({ ...reading, effects: inbox, handle })] });

  await kit.publish(notes, 'a');
  await kit.settled();

  expect(append.mock.calls[0]?.[1][0]?.headers).toContain('"tenant":"acme"');
});

it('a hanging aroundPublish is a stall with one warning that names the plugin, and its messages are published when it continues', async () => {
  const warn = vi.fn<(message: string) => void>();
  const logger = { debug: () => undefined, info: () => undefined, warn, error: warn };
  const resumes: (() => void)[] = [];
  const aroundPublish: Plugin['aroundPublish'] = (request, next) =>
    new Promise<void>((resume) => resumes.push(resume)).then(() => next(request));
  const { kit } = await start([{ name: 'p', aroundPublish }], {}, { logger });

  await Promise.all([kit.publish(notes, 'a'), kit.publish(notes, 'b')]);
  await kit.clock.advanceBy(600_000);
  expect(kit.runtime.stalls()).toMatchObject([{ kind: 'slow-call' }]);
  for (const resume of resumes) resume();
  await kit.settled();

  expect(kit.runtime.stalls()).toEqual([]);
  expect(warn.mock.calls.filter(([message]) => !message.includes('stalled'))).toEqual([
    ['plugin hook is still running', { plugin: 'p', hook: 'aroundPublish' }],
  ]);
  expect(kit.published(replies)).toHaveLength(2);
});
