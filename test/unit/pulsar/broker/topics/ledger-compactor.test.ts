// The broker retains the backlog, but discards acknowledged messages that follow its oldest message.
import { describe, expect, it, vi } from 'vitest';
import type { ConsumerSink } from '../../../../../src/pulsar/broker/dispatch/broker-consumer.js';
import type { MessageId } from '../../../../../src/core/message/message-id.js';
import { transactionKey } from '../../../../../src/core/message/transaction-id.js';
import { embedded } from '../../../../../src/embedded.js';
import { settlePromises } from '../../../../../src/testing/faults/fake-clock.js';
import { numbers } from '../../../../support/pulsar-client/message-kit.js';
import { scattered } from '../../../../support/seeded.js';
import { TOPIC, TestBroker, TestClient, message } from '../broker-kit.js';
import { BrokerFolder } from '../durable-kit.js';

const SMALL = { maxLedgerEntries: 10 };
const HOUR_MS = 3_600_000;

async function connect({ broker }: TestBroker, subscription: string): Promise<TestClient> {
  const client = new TestClient(TOPIC);
  const request = { topic: TOPIC, type: 'shared', initialPosition: 'earliest', consumerName: 'c' } as const;
  client.handle = broker.subscribe({ ...request, subscription }, client);
  await client.flow(10_000);
  return client;
}

/** Publishes 0 to 99, and acknowledges all but `left`. Ledger 9, with 90 to 99, stays open. */
async function allBut(kit: TestBroker, ...left: string[]): Promise<TestClient> {
  const client = await connect(kit, 's');
  await kit.publish(...numbers(100));
  await settlePromises();
  await client.ack(...numbers(100).filter((text) => !left.includes(text)));
  return client;
}

describe('acknowledged messages behind an unacknowledged one', () => {
  it('are released while a delayed message waits, which still arrives on time', async () => {
    const kit = new TestBroker(SMALL);
    const client = await kit.connect('shared');
    await kit.broker.publish(TOPIC, message('later', { deliverAtMs: kit.clock.now() + HOUR_MS }));
    for (const text of numbers(200)) await kit.publish(text).then(() => client.ack(text));
    client.take();

    expect(kit.broker.stats(TOPIC).entries).toBeLessThanOrEqual(1 + 2 * SMALL.maxLedgerEntries);
    await kit.clock.advanceBy(HOUR_MS);
    expect(client.take()).toBe('later');
    await client.ack('later');
    expect(kit.broker.stats(TOPIC)).toMatchObject({ ledgers: 1, entries: 1 });
  });

  it('are released from memory and disk if every ledger has a message left', async () => {
    const folder = new BrokerFolder();
    const left = numbers(10).map((ledger) => String(Number(ledger) * 10 + 3));
    const kit = await folder.start(SMALL);
    await allBut(kit, ...left);
    const { entries } = kit.broker.stats(TOPIC);

    expect(entries).toBeLessThanOrEqual(left.length + 2 * SMALL.maxLedgerEntries);
    expect(await folder.storedTexts()).toHaveLength(entries);
    expect((await connect(await folder.start(SMALL), 's')).received).toEqual(left);
  });

  it('are released at a restart if the store kept them', async () => {
    const folder = new BrokerFolder();
    await allBut(
      await folder.start({ ...SMALL, store: Object.assign(folder.newStore(), { compact: undefined }) }),
      '0',
    );
    expect(await folder.storedTexts()).toHaveLength(100);
    await folder.start(SMALL);

    expect(await folder.storedTexts()).toEqual(['0', ...numbers(100).slice(90)]);
  });

  it('are kept while another subscription needs them, and released when it is deleted', async () => {
    const kit = new TestBroker(SMALL);
    kit.broker.createSubscription(TOPIC, 'idle');
    await allBut(kit, '0');
    expect(kit.broker.stats(TOPIC).entries).toBe(100);
    kit.broker.deleteSubscription(TOPIC, 'idle');

    expect(kit.broker.stats(TOPIC)).toMatchObject({ ledgers: 2, entries: 11 });
  });

  it('are kept for a seek until they fill a ledger, as on Pulsar', async () => {
    const kit = new TestBroker();
    await allBut(kit, '0');
    kit.broker.unload(TOPIC);
    await kit.publish('100');
    await (await connect(kit, 's')).ack('100');

    expect((await connect(kit, 'new')).received).toEqual(numbers(101));
  });

  it('are not in the backlog of a new subscription or after a seek', async () => {
    const kit = new TestBroker(SMALL);
    const client = await allBut(kit, '0', '45');
    const { entries } = kit.broker.stats(TOPIC);
    kit.broker.createSubscription(TOPIC, 'new');
    client.handle.seek(client.id('20'));
    const { subscriptions } = kit.broker.stats(TOPIC);

    expect([subscriptions.get('new')?.backlog, subscriptions.get('s')?.backlog]).toEqual([entries, entries - 1]);
    expect((await connect(kit, 's')).received[0]).toBe('45');
  });

  it.each([
    ['compacts', {}],
    ['cannot compact', { compact: undefined }],
  ])('stay hidden after a restart if they were aborted and the store %s', async (_, change) => {
    const folder = new BrokerFolder();
    const kit = await folder.start({ ...SMALL, store: Object.assign(folder.newStore(), change) });
    const client = await connect(kit, 's');
    await kit.publish('old');
    const producer = kit.broker.producer({ topic: TOPIC });
    for (const text of numbers(25)) {
      const id = await kit.broker.transactions!.begin({ timeoutMs: HOUR_MS });
      await producer.publish(message('aborted'), 0, undefined, transactionKey(id));
      await kit.broker.transactions!.end(id, 'abort');
      await kit.publish(text);
      await vi.waitUntil(() => client.ids.has(text), { timeout: 30_000, interval: 1 });
      await client.ack(text);
    }
    const after = await folder.start();
    const reader = await connect(after, 'new');
    await after.publish('end');
    await vi.waitUntil(() => reader.ids.has('end'), 30_000);

    expect(reader.received).toContain('old');
    expect(reader.received).not.toContain('aborted');
  });

  it('stay hidden if they were aborted, and a restart releases them from memory but not from the store', async () => {
    const folder = new BrokerFolder();
    const withoutCompaction = () => ({ ...SMALL, store: Object.assign(folder.newStore(), { compact: undefined }) });
    const kit = await folder.start(withoutCompaction());
    const client = await connect(kit, 's');
    await kit.publish('old');
    const abort = async ({ broker }: TestBroker): Promise<MessageId> => {
      const id = await broker.transactions!.begin({ timeoutMs: HOUR_MS });
      const receipt = await broker
        .producer({ topic: TOPIC })
        .publish(message('aborted'), 0, undefined, transactionKey(id));
      await broker.transactions!.end(id, 'abort');
      return receipt;
    };
    const aborted = await abort(kit);
    await kit.publish(...numbers(30));
    await vi.waitUntil(() => client.ids.has('29'), 30_000);
    await client.handle.acknowledge([aborted]);
    await client.ack(...numbers(30));
    const second = await folder.start(withoutCompaction());
    await abort(second);
    const late = await connect(second, 'new');
    await second.publish('next');
    await vi.waitUntil(() => late.ids.has('next'), 30_000);
    const reader = await connect(await folder.start(), 'new');
    await vi.waitUntil(() => reader.ids.has('next'), 30_000);

    expect(reader.received).not.toContain('aborted');
  });

  it.each([1, 2, 3, 4])('never take an unacknowledged message with them (seed %i)', async (seed) => {
    const random = scattered(seed);
    const folder = new BrokerFolder();
    const unacked = { a: new Set<string>(), b: new Set<string>() };
    let published = 0;
    for (let life = 0; life < 5; life++) {
      const kit = await folder.start({ maxLedgerEntries: 4 + 4 * seed });
      const clients = { a: await connect(kit, 'a'), b: await connect(kit, 'b') };
      for (const name of ['a', 'b'] as const) expect(clients[name].received).toEqual([...unacked[name]]);
      for (let round = 0; round < 4; round++) {
        const texts = Array.from({ length: Math.ceil(random() * 40) }, () => String(published++));
        await kit.publish(...texts);
        await settlePromises();
        for (const name of ['a', 'b'] as const) {
          const acked = [
            ...[...unacked[name]].slice(1).filter(() => random() < 0.2),
            ...texts.filter(() => random() < 0.9),
          ];
          for (const text of texts) unacked[name].add(text);
          for (const text of acked) unacked[name].delete(text);
          await clients[name].ack(...acked);
          expect(kit.broker.stats(TOPIC).subscriptions.get(name)?.backlog).toBe(unacked[name].size);
        }
      }
    }

    expect((await folder.storedTexts()).length).toBeLessThan(published / 2);
  });
});

describe('the memory of a waiting message', () => {
  it.each([
    ['topic', 'waiting', 'busy'],
    ['partition', 'parts-partition-0', 'parts'],
  ])('is not shared with the messages of a busy %s', async (_, waiting, busy) => {
    const { broker } = new TestBroker();
    broker.createPartitionedTopic('parts', 2);
    const transport = embedded({ broker });
    const slow = await transport.publisher(waiting);
    const fast = await transport.publisher(busy);
    for (let n = 0; n < 500; n++) {
      await slow.publish(message('y'.repeat(100)), n);
      // This key belongs to partition 1.
      await fast.publish(message('x'.repeat(1_024), { key: 'a' }), n);
    }
    const buffers = new Set<ArrayBufferLike>();
    const sink: ConsumerSink = {
      deliver: ({ entry }) => void buffers.add(entry.messageAt(0).payload!.buffer),
      activeChanged: () => undefined,
      disconnected: () => undefined,
    };
    const request = { subscription: 's', type: 'shared', initialPosition: 'earliest', consumerName: 'c' } as const;
    broker.subscribe({ ...request, topic: waiting }, sink).flow(1_000);
    await settlePromises();
    const bytesEach = [...buffers].reduce((sum, { byteLength }) => sum + byteLength, 0) / 500;

    expect(bytesEach).toBeGreaterThanOrEqual(100);
    expect(bytesEach).toBeLessThan(120);
  });
});
