// The relay publishes committed messages in key order, and exactly once if the broker deduplicates. A permanently
// rejected message blocks only its own key, until an operator acts.
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import {
  bytesCodec,
  defineHandler,
  success,
  topic,
  type MessageOptions,
  type OutgoingMessage,
  type Telemetry,
} from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { worldWithOutbox } from '../../support/fixtures/outbox-world.js';
import { payloadOf } from '../../support/fixtures/runtime-world.js';
import { decodeOutboxRow } from '../../../src/core/formats/outbox-record.js';

const receipts = topic('receipts');
const NONE = { handlers: [] };

function receipt(value: unknown, options?: MessageOptions): OutgoingMessage {
  return receipts.message(value, options);
}

describe('an outbox', () => {
  it('rejects a message without a transaction', () => {
    const { outbox } = worldWithOutbox();
    expect(() => outbox.add(undefined as never, receipt(1))).toThrow(
      'outbox.add takes your open transaction first, then messages, got undefined',
    );
  });

  it('relays committed messages immediately, and no rolled-back messages', async () => {
    const { world, outbox, add, numbers } = worldWithOutbox();
    await world.start({ ...NONE, outbox });
    await world.clock.advanceBy(0);
    add(receipt(1, { key: 'a', properties: { colour: 'red' } }));
    const dropped = outbox.begin();
    outbox.add(dropped, receipt(2));
    dropped.rollback();
    await world.clock.advanceBy(1);
    const [message] = await world.read('receipts');
    expect(payloadOf(message!)).toBe(1);
    expect(message).toMatchObject({ key: 'a', properties: { colour: 'red' } });
    expect(await numbers()).toEqual([1]);
  });

  it('relays messages committed before the runtime started', async () => {
    const { world, outbox, add, numbers } = worldWithOutbox();
    add(receipt(1), receipt(2));
    await world.start({ ...NONE, outbox });
    await world.clock.advanceBy(1);
    expect(await numbers()).toEqual([1, 2]);
  });

  it('marks its publishes as relayed in telemetry', async () => {
    const { world, outbox, add } = worldWithOutbox();
    const relayed: unknown[] = [];
    const telemetry: Telemetry = {
      startPublish: ({ isRelayed }) => void relayed.push(isRelayed),
    };
    add(receipt(1));
    await world.start({ ...NONE, outbox, telemetry });
    await world.clock.advanceBy(1);
    expect(relayed).toEqual([true]);
  });

  it('keeps the order of a key', async () => {
    const { world, outbox, add } = worldWithOutbox();
    await world.start({ ...NONE, outbox });
    for (let i = 0; i < 200; i++) add(receipt({ key: i % 7, i }, { key: `k${i % 7}` }));
    await world.clock.advanceBy(1);
    const seen = (await world.read('receipts')).map(payloadOf) as { readonly key: number; readonly i: number }[];
    expect(seen).toHaveLength(200);
    for (let key = 0; key < 7; key++) {
      const ofKey = seen.filter((each) => each.key === key).map(({ i }) => i);
      expect(ofKey).toEqual(ofKey.toSorted((a, b) => a - b));
    }
  });

  it('publishes a row that commits after a row with a higher id, even with broker deduplication on', async () => {
    const { world, outbox, add, numbers } = worldWithOutbox();
    const broker = new EmbeddedBroker({ clock: world.clock, deduplication: true });
    await world.start({ ...NONE, outbox, transport: embedded({ broker }) });
    const late = outbox.begin();
    outbox.add(late, receipt('late', { key: 'a' }));
    add(receipt('early', { key: 'a' }));
    await world.clock.advanceBy(5_000);
    late.commit();
    await world.clock.advanceBy(1);
    Object.assign(world, { broker });
    expect(await numbers()).toEqual(['early', 'late']);
  });

  it('publishes the random id that was stored with a message, which every relay reads alike', async () => {
    const { world, outbox, add } = worldWithOutbox();
    const append = vi.spyOn(outbox.store, 'append');
    await world.start({ ...NONE, outbox });
    const twice = await outbox.prepare(receipt(1));
    add(twice, twice, receipt(2, { properties: { 'pulsework-message-id': 'own' } }));
    await world.clock.advanceBy(1);

    const stored = append.mock.calls[0]![1].map(
      (row) => decodeOutboxRow(row).message.properties['pulsework-message-id'],
    );
    const random = expect.stringMatching(/^outbox\/[0-9a-f-]{36}$/) as string;
    expect(stored).toEqual([random, random, 'own']);
    expect(stored[0]).not.toBe(stored[1]);
    const published = (await world.read('receipts')).map(({ properties }) => properties['pulsework-message-id']);
    expect(new Set(published)).toEqual(new Set(stored));
  });

  it('derives the id of a row that 1.9.0 has stored from the outbox id and row id', async () => {
    const { world, outbox } = worldWithOutbox();
    await world.start({ ...NONE, outbox });
    const tx = outbox.begin();
    const headers = '{"version":1,"properties":{}}';
    outbox.store.append(tx, [{ topic: 'receipts', orderedBy: undefined, payload: Buffer.from('1'), headers }]);
    tx.commit();
    await world.clock.advanceBy(1);

    const ids = (await world.read('receipts')).map(({ properties }) => properties['pulsework-message-id']);
    expect(ids).toEqual([`outbox/${outbox.store.outboxId}/1`]);
  });

  it('measures a delivery delay from when the message was added', async () => {
    const { world, outbox, add } = worldWithOutbox();
    add(receipt(1, { deliverAfterMs: 60_000 }));
    const addedMs = world.clock.now();
    await world.clock.advanceBy(10_000);
    await world.start({ ...NONE, outbox });
    await world.clock.advanceBy(1);
    const [entry] = await world.read('receipts');
    expect(entry?.deliverAtMs).toBe(addedMs + 60_000);
  });

  it('has one active relay, and a standby takes over within a second of a shutdown or crash', async () => {
    const { world, outbox, add, numbers } = worldWithOutbox();
    const first = await world.start({ ...NONE, outbox });
    const second = await world.start({ ...NONE, outbox });
    await world.clock.advanceBy(10);
    expect([first, second].map((runtime) => runtime.outboxHealth()?.role)).toEqual(['leading', 'standby']);
    outbox.store.leaderDies();
    add(receipt(1));
    await world.clock.advanceBy(1_000);
    expect(await numbers()).toEqual([1]);
    const roles = [first, second].map((runtime) => runtime.outboxHealth()?.role);
    expect(roles).toContain('leading');
    await world.drain(roles[0] === 'leading' ? first : second);
    add(receipt(2));
    await world.clock.advanceBy(1_000);
    expect(await numbers()).toEqual([1, 2]);
  });

  it('keeps relaying to other topics while one topic is blocked, and reports it in health', async () => {
    const { world, outbox, add, numbers } = worldWithOutbox();
    // Somebody else has it for himself.
    const other = embedded({ broker: world.broker });
    const owner = await other.publisher('persistent://public/default/busy', { accessMode: 'exclusive' });
    const runtime = await world.start({ ...NONE, outbox });
    add(...Array.from({ length: 1_500 }, (_, i) => topic('busy').message(i, { key: `k${i}` })), receipt(1));
    await world.clock.advanceBy(10_000);
    expect(await numbers()).toEqual([1]);
    expect(runtime.outboxHealth()).toMatchObject({
      role: 'leading',
      reason: expect.stringMatching(/publishing to busy/),
    });
    expect(runtime.outboxHealth()?.oldestMs).toBeGreaterThan(8_000);
    await owner.close();
    await world.clock.advanceBy(60_000);
    expect(await numbers('busy')).toHaveLength(1_500);
    expect(runtime.outboxHealth()).toMatchObject({ reason: undefined, claimed: 0, waiting: 0, oldestMs: undefined });
    await other.close();
  });

  it('reports no waiting rows in its health after another process takes over as the relay leader', async () => {
    const { world, outbox, add } = worldWithOutbox();
    const other = embedded({ broker: world.broker });
    await other.publisher('persistent://public/default/busy', { accessMode: 'exclusive' });
    const runtime = await world.start({ ...NONE, outbox });
    add(topic('busy').message(1), topic('busy').message(2));
    await world.clock.advanceBy(10_000);
    expect(runtime.outboxHealth()).toMatchObject({ role: 'leading', waiting: 2, oldestMs: expect.any(Number) });
    outbox.store.leaderDies();
    await outbox.store.lead();
    await world.clock.advanceBy(20_000);
    expect(runtime.outboxHealth()).toMatchObject({ role: 'standby', waiting: 0, refused: 0, oldestMs: undefined });
    await other.close();
  });

  it('prepares a message that a handler can also return, for the deployed topic and with an id', async () => {
    const { world, outbox } = worldWithOutbox();
    const handler = defineHandler({
      name: 'bill',
      source: 'orders',
      subscription: 's',
      handle: async () => success(await outbox.prepare(receipt(1))),
    });
    await world.start({ handlers: [handler], outbox, topics: (name) => `staging-${name}` });
    await world.publish('staging-orders', 1);
    await world.clock.advanceBy(1);

    const published = await world.read('staging-receipts');
    expect(published.map(payloadOf)).toEqual([1]);
    expect(published[0]?.properties['pulsework-message-id']).toMatch(/\/bill\/0$/);
  });

  it('relays a message to a segment topic', async () => {
    const { world, outbox, add, numbers } = worldWithOutbox();
    const segment = topic('segment://public/default/receipts/0000-ffff-0');
    await world.start({ ...NONE, outbox });
    add(segment.message(1));
    await world.clock.advanceBy(1);
    expect(await numbers(segment.name)).toEqual([1]);
  });

  it('logs an error from the telemetry of its runtime, and still adds the message', async () => {
    const { world, outbox, add, numbers } = worldWithOutbox();
    const contextOf = (): never => {
      throw new Error('broken propagator');
    };
    await world.start({ ...NONE, outbox, telemetry: { contextOf } });
    add(receipt(1));
    await world.clock.advanceBy(1);
    expect(await numbers()).toEqual([1]);
    expect(world.log.filter(({ level }) => level === 'error')).toMatchObject([{ message: 'telemetry failed' }]);
  });

  it('rejects an invalid message when it is added', async () => {
    const { outbox } = worldWithOutbox();
    const tx = outbox.begin();
    const strict = topic('strict', { payload: z.object({ id: z.string() }) });
    expect(() => outbox.add(tx, strict.message({ id: 1 } as never))).toThrow(/does not match its schema/);
    expect(() => outbox.add(tx, topic('a/b').message(1))).toThrow(/the topic name is invalid/);
    const slow = topic('slow', { payload: z.string().refine(async () => true) });
    expect(() => outbox.add(tx, slow.message('x'))).toThrow(/outbox\.prepare/);
    outbox.add(tx, await outbox.prepare(slow.message('x')));
    tx.commit();
    expect(
      (await outbox.store.lead().then((lead) => lead?.claim({ limit: 9, exceptTopics: [], nowMs: 0 })))?.length,
    ).toBe(1);
  });
});

describe('an outbox message that the broker rejects permanently', () => {
  const big = topic('receipts', { codec: bytesCodec });
  const tooLarge = (key?: string): OutgoingMessage => big.message(new Uint8Array(6 * 1024 * 1024), { key });

  it('blocks only its own key until an operator skips it', async () => {
    const { world, outbox, add, numbers } = worldWithOutbox();
    const runtime = await world.start({ ...NONE, outbox });
    add(tooLarge('a'), receipt('behind', { key: 'a' }), receipt('other', { key: 'b' }), receipt('keyless'));
    await world.clock.advanceBy(5_000);
    expect(await numbers()).toEqual(expect.arrayContaining(['other', 'keyless']));
    expect(await numbers()).not.toContain('behind');
    expect(runtime.outboxHealth()).toMatchObject({ role: 'leading', refused: 1, relayed: 2 });
    const [refused] = await outbox.refused();
    expect(refused).toMatchObject({ id: 1, topic: 'receipts', key: '"a"', reason: expect.stringMatching(/bytes/) });
    expect(await outbox.skip(1)).toBe(true);
    await world.clock.advanceBy(1);
    expect(await numbers()).toContain('behind');
    expect([await outbox.refused(), await outbox.skip(1), await outbox.release(1)]).toEqual([[], false, false]);
  });

  it('is published before later messages with its key after outbox.release(), once the broker accepts it', async () => {
    const { world, outbox, add } = worldWithOutbox();
    let old = true;
    await world.publish('receipts', 0);
    world.broker.terminate('receipts');
    await world.start({ ...NONE, outbox, topics: (name) => (name === 'receipts' && old ? 'receipts' : 'receipts-2') });
    add(receipt(1, { key: 'a' }), receipt(2, { key: 'a' }));
    await world.clock.advanceBy(5_000);
    expect((await outbox.refused()).map(({ id }) => id)).toEqual([1]);
    old = false;
    await outbox.release(1);
    await world.clock.advanceBy(1);
    expect((await world.read('receipts-2')).map(payloadOf)).toEqual([1, 2]);
  });
});

it('the relay keeps polling after the system time is set back', async () => {
  const { world, outbox, add, numbers } = worldWithOutbox();
  const lead = (await outbox.store.lead())!;
  vi.spyOn(lead, 'onNews').mockImplementation(() => undefined);
  vi.spyOn(outbox.store, 'lead').mockResolvedValueOnce(lead);
  await world.start({ ...NONE, outbox });
  await world.clock.advanceBy(2_500);

  vi.spyOn(world.clock, 'now').mockImplementation(() => world.clock.elapsedMs() - 3_600_000);
  await world.clock.advanceBy(2_500);
  add(receipts.message(1));
  await world.clock.advanceBy(1_000);

  expect(await numbers()).toEqual([1]);
});

it('a relay that has shut down no longer reports that it leads', async () => {
  const { world, outbox } = worldWithOutbox();
  const runtime = await world.start({ ...NONE, outbox });
  await world.clock.advanceBy(1_000);
  expect(runtime.outboxHealth()?.role).toBe('leading');

  await world.drain(runtime);

  expect(runtime.outboxHealth()?.role).toBe('standby');
});
