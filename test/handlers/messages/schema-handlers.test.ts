// Handlers, the outbox and workflows with schemas, on the embedded broker.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { avroCodec, avroFormat } from '../../../src/avro.js';
import { embedded } from '../../../src/embedded.js';
import { Runtime, defineHandler, poison, success, topic, type Topic, type Transport } from '../../../src/index.js';
import { autoCodec, int32Codec, keyValueCodec, stringCodec } from '../../../src/schemas.js';
import { sqliteStore } from '../../../src/sqlite.js';
import { FakeClock, memoryOutbox, testRuntime, testWorkflow } from '../../../src/testing.js';
import { overrideSubscription } from '../../../src/testing/faults/override-subscription.js';
import { defineWorkflow } from '../../../src/workflow.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { transportWith } from '../../support/fakes/transport-with.js';
import { problemLog } from '../../support/problem-log.js';

const NAMED = { name: 'User' };
const v1 = topic('users', { codec: avroCodec(z.object({ name: z.string() }), NAMED) });
const v2 = topic('users', { codec: avroCodec(z.object({ age: z.int32().nullable(), name: z.string() }), NAMED) });
const anyVersion = (name: string) => topic(name, { codec: autoCodec(avroFormat) });
const { logger } = problemLog();

function recording(source: Topic<never>) {
  const seen: unknown[] = [];
  const handler = defineHandler({
    name: 'h',
    source,
    subscription: 's',
    redelivery: { maxDeliveries: 1 },
    handle: ({ payload }) => (seen.push(payload), poison('no')),
  });
  return { seen, handlers: [handler] };
}

it("a handler reads with its own schema, and its dead letters keep the writer's schema", async () => {
  const { seen, handlers } = recording(v1);
  await using kit = await testRuntime(handlers);
  await kit.publish(v2, { name: 'Ann', age: 3 });
  await kit.settled();

  expect(seen).toEqual([{ name: 'Ann' }]);
  expect(kit.published(anyVersion('users-s-DLQ'))).toMatchObject([{ payload: { name: 'Ann', age: 3 } }]);
  const breaking = topic('users', { codec: avroCodec(z.object({ name: z.string(), id: z.int() }), NAMED) });
  await expect(kit.publish(breaking, { name: 'Bo', id: 1 })).rejects.toThrow(
    "User.id is missing from the writer's schema and has no default",
  );
});

it("a handler's outgoing messages and outbox messages are each published with their own schema version", async () => {
  const outbox = memoryOutbox();
  const forward = defineHandler({
    name: 'f',
    source: 'in',
    subscription: 's',
    publishes: [v1],
    handle: () => success(v1.message({ name: 'Cy' })),
  });
  await using kit = await testRuntime({ handlers: [forward], outbox });
  const tx = outbox.begin();
  outbox.add(tx, v1.message({ name: 'Ann' }, { key: 'k' }), v2.message({ name: 'Bo', age: 3 }, { key: 'k' }));
  tx.commit();
  await kit.advanceBy(2_000);
  await kit.publish('in', 1);
  await kit.settled();

  expect(kit.published(anyVersion('users')).map(({ payload }) => payload)).toEqual([
    { name: 'Ann' },
    { name: 'Bo', age: 3 },
    { name: 'Cy' },
  ]);
  expect(kit.broker.schemas.versions(kit.broker.fullName('users'))).toHaveLength(2);
});

it("a message published by a workflow carries its topic's Avro schema, so a handler can decode it", async () => {
  const ids = topic('ids', { codec: avroCodec(z.object({ id: z.bigint() }), NAMED) });
  const announce = defineWorkflow({
    name: 'announce',
    version: 1,
    input: z.string(),
    run: (flow, id) => flow.publish(ids, { id: BigInt(id) }),
  });
  const { seen, handlers } = recording(anyVersion('ids'));
  await using test = await testWorkflow(announce, { handlers });
  await test.start(announce, { id: 'w', input: '9007199254740993' });
  await test.advanceBy(2_000);

  expect(seen).toEqual([{ id: 2n ** 53n + 1n }]);
});

it('a KeyValue message with separated encoding and a null value reaches the handler with its key', async () => {
  const stock = topic('stock', { codec: keyValueCodec(stringCodec, int32Codec, { encoding: 'separated' }) });
  const { seen, handlers } = recording(stock);
  await using kit = await testRuntime(handlers);
  await kit.runtime.publisher(stock).publish({ key: 'a', value: null });
  await kit.settled();

  expect(seen).toEqual([{ key: 'a', value: null }]);
  await expect(kit.publish(stock, { key: 'a', value: 1 }, { key: 'b' })).rejects.toThrow('omit the "key" option');
});

it('a durable broker keeps the schema of each message across a restart', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'pulsework-schemas-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const open = () => embedded({ store: sqliteStore({ dir }) });
  const transport = open();
  await transport.publisher('users', { initialSubscription: 's' });
  const first = await Runtime.start({ transport, handlers: [], logger });
  await Promise.all(['Ann', 'Bo'].map((name) => first.publisher(v1).publish({ name })));
  await first.publisher(v2).publish({ name: 'Cy', age: 3 });
  await first.drain();

  await expect(
    Runtime.start({ transport: open(), handlers: recording(topic('users')).handlers, logger }),
  ).rejects.toThrow('avroCodec()');
  const { seen, handlers } = recording(anyVersion('users'));
  const second = await Runtime.start({ transport: open(), handlers, logger });
  await vi.waitFor(() => expect(seen).toEqual([{ name: 'Ann' }, { name: 'Bo' }, { name: 'Cy', age: 3 }]), 60_000);
  await second.drain();
});

/** Delivers only a version number, as Pulsar does, and answers its lookup with `lookup`. */
async function withRegistry(lookup: NonNullable<Transport['schemaOf']>) {
  const clock = new FakeClock();
  const inner = embedded({ clock });
  const transport = transportWith(inner, {
    supportsSchema: () => true,
    schemaOf: (name, version) => (version === undefined ? inner.schemaOf(name) : lookup(name, version)),
    async subscribe(spec) {
      const subscription = await inner.subscribe(spec);
      return overrideSubscription(subscription, {
        receive: (signal) =>
          subscription
            .receive(signal)
            .then((message) => message && { ...message, schema: undefined, schemaVersion: '01' }),
      });
    },
  });
  const { seen, handlers } = recording(v2);
  const runtime = closedAfterTest(await Runtime.start({ transport, handlers, clock, logger }));
  for (const name of ['Ann', 'Bo']) await runtime.publisher(v1).publish({ name });
  await clock.advanceBy(60_000);
  return { clock, runtime, seen, broker: inner.broker };
}

it('a failed schema lookup delays messages and degrades health without counting as an attempt; a successful lookup is cached', async () => {
  const lookup = vi.fn().mockRejectedValue(new Error('registry is down'));
  const { clock, runtime, seen } = await withRegistry(lookup);
  expect(runtime.health()).toMatchObject([{ state: 'degraded', reason: expect.stringContaining('registry is down') }]);

  lookup.mockReset().mockResolvedValue(v1.codec.pulsar?.schema);
  await clock.advanceBy(10_000);

  expect(seen).toEqual([
    { name: 'Ann', age: null },
    { name: 'Bo', age: null },
  ]);
  expect(lookup).toHaveBeenCalledOnce();
  expect(runtime.health()).toMatchObject([{ state: 'running' }]);
});

it('a message whose schema version was deleted is dead-lettered', async () => {
  const { runtime, seen, broker } = await withRegistry(async () => undefined);

  expect(seen).toEqual([]);
  expect(broker.hasTopic('users-s-DLQ')).toBe(true);
  expect(runtime.health()).toMatchObject([{ state: 'running', held: 0 }]);
});
