// How `outbox.add` applies hooks, delays and the workflow codec, for prepared messages and with the relay elsewhere.
import {
  brokerMessageKey,
  defineHandler,
  effects,
  hours,
  success,
  topic,
  type OutgoingMessage,
  type Plugin,
} from 'pulsework';
import type { MemoryOutboxTransaction } from 'pulsework/testing';
import { workflowEvents } from 'pulsework/workflow';
import { expect, it, vi } from 'vitest';
import type { RuntimeOptions } from '../../../src/index.js';
import { worldWithOutbox } from '../../support/fixtures/outbox-world.js';
import { payloadOf } from '../../support/fixtures/runtime-world.js';
import { testCodec } from '../../support/workflow/test-codec.js';

const receipts = topic('receipts');
const PREPARED_OR_NOT = [
  ['a message', false],
  ['a prepared message', true],
] as const;

/** An effects handler adds `message` to an outbox that another runtime relays. */
async function relayFromHandler(message: OutgoingMessage, isPrepared: boolean, options: Partial<RuntimeOptions>) {
  const { world, outbox } = worldWithOutbox();
  const inbox = effects<MemoryOutboxTransaction>({
    key: brokerMessageKey,
    scope: 'inbox',
    store: outbox.effects(),
    ttlMs: hours(1),
  });
  const handler = defineHandler({
    name: 'bill',
    source: 'orders',
    subscription: 'billing',
    effects: inbox,
    async handle(delivery) {
      outbox.add(inbox.transaction(delivery), isPrepared ? await outbox.prepare(message) : message);
      return success();
    },
  });
  await world.start({ handlers: [handler], ...options });
  await world.start({ handlers: [], outbox });
  await world.publish('orders', 1, { properties: { tenant: 'acme' } });
  await world.clock.advanceBy(2_000);
  return world.read(message.topic.name);
}

it.each(PREPARED_OR_NOT)("a handler's workflow codec encodes the event in %s", async (_, isPrepared) => {
  const event = { v: 1, id: 'a', kind: 'start', eventId: 'e', input: 'SECRET' };
  const message = workflowEvents('job').message(event as never);

  const published = await relayFromHandler(message, isPrepared, { workflowCodec: testCodec() });

  expect(published.map(payloadOf)).toMatchObject([{ v: 2, encoded: { $pulsework: 'encoded' } }]);
});

it('the workflow codec that was passed to open() encodes an event on its topic too', async () => {
  const { world, outbox, add } = worldWithOutbox();
  const event = { v: 1, id: 'a', kind: 'start', eventId: 'e', input: 'SECRET' };
  const message = workflowEvents('job').message(event as never);
  const workflowCodec = testCodec();
  await outbox.open({ workflowCodec });
  await outbox.open({ plugins: [] });
  add(message);

  await world.start({ handlers: [], outbox, workflowCodec });
  await world.clock.advanceBy(2_000);

  const published = await world.read(message.topic.name);
  expect(published.map(payloadOf)).toMatchObject([{ v: 2, encoded: { $pulsework: 'encoded' } }]);
});

it.each(PREPARED_OR_NOT)("onCreate receives the handled message's properties for %s", async (_, isPrepared) => {
  const onCreate: Plugin['onCreate'] = ({ parentProperties }) => ({ tenant: parentProperties?.['tenant'], own: 'no' });
  const message = receipts.message(1, { properties: { own: 'yes' } });

  const published = await relayFromHandler(message, isPrepared, { plugins: [{ name: 'tenants', onCreate }] });

  expect(published).toMatchObject([{ properties: { tenant: 'acme', own: 'yes' } }]);
});

it.each(['before', 'after'])('plugins passed to open %s the runtime starts join its plugins', async (when) => {
  const { world, outbox, add } = worldWithOutbox();
  const stamp = (name: string) => ({ name, onCreate: vi.fn<() => Record<string, string>>(() => ({ [name]: '1' })) });
  const both = stamp('both');
  const open = (): Promise<void> => outbox.open({ plugins: [stamp('opened'), both] });
  if (when === 'before') await open();
  await world.start({ handlers: [], outbox, plugins: [stamp('runtime'), both] });
  if (when === 'after') await open();

  add(receipts.message(1));
  await world.clock.advanceBy(2_000);

  expect(await world.read('receipts')).toMatchObject([{ properties: { opened: '1', runtime: '1', both: '1' } }]);
  expect(both.onCreate).toHaveBeenCalledTimes(1);
});

it('the deliverAfterMs of a prepared message counts from add', async () => {
  const { world, outbox, add } = worldWithOutbox();
  await world.start({ handlers: [], outbox });
  const prepared = await outbox.prepare(receipts.message(1, { deliverAfterMs: 5_000 }));
  await world.clock.advanceBy(60_000);
  const addedMs = world.clock.now();

  add(prepared);
  await world.clock.advanceBy(10_000);

  expect(await world.read('receipts')).toMatchObject([{ deliverAtMs: addedMs + 5_000 }]);
});

it('prepare warns once per topic about a value that consumers will not read back', async () => {
  const { world, outbox } = worldWithOutbox();
  await world.start({ handlers: [], outbox });

  await outbox.prepare(receipts.message({ at: new Date(0) }));
  await outbox.prepare(receipts.message({ at: new Date(1) }));

  expect(world.log.filter(({ message }) => message.startsWith('consumers will not read back'))).toHaveLength(1);
});

it('a prepared workflow event keeps the input that it had in prepare', async () => {
  const { world, outbox, add } = worldWithOutbox();
  await world.start({ handlers: [], outbox });
  const input = { cents: 1 };
  const event = { v: 1, id: 'a', kind: 'start', input };
  const prepared = await outbox.prepare(workflowEvents('job').message(event as never));
  input.cents = 2;

  add(prepared);
  await world.clock.advanceBy(2_000);

  expect((await world.read(prepared.topic.name)).map(payloadOf)).toMatchObject([{ input: { cents: 1 } }]);
});
