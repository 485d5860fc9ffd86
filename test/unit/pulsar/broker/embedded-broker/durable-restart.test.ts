// What a durable broker has confirmed is still there in the next process.
import { describe, expect, it, vi } from 'vitest';
import { TxnMetadataStore } from '../../../../../src/pulsar/broker/transactions/txn-metadata-store.js';
import { transactionKey } from '../../../../../src/core/message/transaction-id.js';
import { embedded, memoryMetadataStore } from '../../../../../src/embedded.js';
import { PulseworkError, type SchemaInfo } from '../../../../../src/index.js';
import { problemLog } from '../../../../support/problem-log.js';
import { specOf } from '../../../../support/pulsar-client/message-kit.js';
import { TOPIC, TestBroker, message } from '../broker-kit.js';
import { BrokerFolder } from '../durable-kit.js';

async function publishInTransaction({ broker }: TestBroker, text: string, action: 'commit' | 'abort'): Promise<void> {
  const id = await broker.transactions!.begin({ timeoutMs: 60_000 });
  await broker.producer({ topic: TOPIC }).publish(message(text), 0, undefined, transactionKey(id));
  await broker.transactions!.end(id, action);
}

/** Returns what a consumer receives before a new message. */
async function backlogOf(kit: TestBroker): Promise<string> {
  const client = await kit.connect('exclusive');
  await kit.publish('end');
  await vi.waitUntil(() => client.received.includes('end'), 30_000);
  await client.close();
  return client.take();
}

describe('transactions of a durable broker', () => {
  it('keep their outcomes across restarts if an in-memory transaction store was given', async () => {
    const folder = new BrokerFolder();
    const start = (): Promise<TestBroker> => folder.start({ transactions: { store: memoryMetadataStore() } });
    for (const life of [1, 2]) {
      const kit = await start();
      kit.broker.createSubscription(TOPIC, 's');
      await publishInTransaction(kit, `committed-${life}`, 'commit');
      await publishInTransaction(kit, `aborted-${life}`, 'abort');
    }

    expect(await backlogOf(await start())).toBe('committed-1 committed-2 end');
  });

  it('do not prevent a start if another subscription has a name that is too long for their records', async () => {
    const folder = new BrokerFolder();
    const before = await folder.start();
    before.broker.createSubscription(TOPIC, 'x'.repeat(5_000));
    await publishInTransaction(before, 'committed', 'commit');

    expect(await backlogOf(await folder.start())).toBe('committed end');
  });

  it('lose the records of deleted topics and subscriptions at the next start', async () => {
    const folder = new BrokerFolder();
    const before = folder.newStore();
    const after = folder.newStore();
    (await folder.start({ store: before })).broker.createSubscription(TOPIC, 's');
    const gone = `${TOPIC}-gone`;
    const entry = { ledgerId: 0, entryId: 0 };
    const written = new TxnMetadataStore(before.metadata);
    for (const topic of [TOPIC, gone]) await written.writeWatermark(topic, entry);
    const ack = { kind: 'ACK', segment: TOPIC, subscription: 'gone: 1', cumulative: null, batch: null } as const;
    await written.appendOp('0_1', { ...ack, ...entry });
    await folder.start({ store: after });

    const left = new TxnMetadataStore(after.metadata);
    expect([await left.readWatermark(TOPIC), await left.readWatermark(gone)]).toEqual([entry, undefined]);
    expect(await left.acknowledgingSubscriptions()).toEqual([]);
  });

  it('do not prevent a start on a full disk, and an abandoned one is aborted when there is space', async () => {
    const folder = new BrokerFolder();
    const { broker, clock } = await folder.start();
    broker.createSubscription(TOPIC, 's');
    const id = await broker.transactions!.begin({ timeoutMs: 1_000 });
    await broker.producer({ topic: TOPIC }).publish(message('abandoned'), 0, undefined, transactionKey(id));
    await broker.close();
    await clock.advanceBy(2_000);
    const store = folder.newStore();
    const put = vi.spyOn(store.metadata, 'put').mockRejectedValue(new PulseworkError('STORE_FULL', 'the disk is full'));
    const after = await folder.start({ store, clock });
    put.mockRestore();
    await clock.advanceBy(60_000);

    expect(await backlogOf(after)).toBe('end');
  });

  it('cause a warning if their records are lost, and new transactions do not reuse their ids', async () => {
    const folder = new BrokerFolder();
    const forgetful = Object.assign(memoryMetadataStore(), { name: 'forgetful' });
    const first = await folder.start({ transactions: { store: forgetful } });
    first.broker.createSubscription(TOPIC, 's');
    await publishInTransaction(first, 'unknown', 'commit');
    const second = await folder.start();
    const { logger, problems } = problemLog();
    embedded({ broker: second.broker, logger });
    await publishInTransaction(second, 'committed', 'commit');

    expect(problems()).toContain('the transaction store has no record of some stored messages');
    expect(await backlogOf(await folder.start())).toBe('committed end');
  });
});

describe('an in-memory transaction store beside a durable store', () => {
  it('is opened, used and closed, and causes a warning', async () => {
    const store = memoryMetadataStore();
    const { broker } = await new BrokerFolder().start({ transactions: { store } });
    const { logger, problems } = problemLog();
    const { id } = await embedded({ broker, logger }).newTransaction();

    expect(await store.children('/txn/id')).toEqual([transactionKey(id)]);
    expect(problems()).toContain('a crash can lose committed messages');
    await broker.close();
    await expect(store.children('/')).rejects.toMatchObject({ code: 'ALREADY_CLOSED' });
  });

  it.each(['durable', 'in-memory'])('shares its transactions with another %s broker', async (kind) => {
    const transactions = { store: memoryMetadataStore() };
    const one = await new BrokerFolder().start({ transactions });
    const two =
      kind === 'durable' ? await new BrokerFolder().start({ transactions }) : new TestBroker({ transactions });
    const { logger } = problemLog();
    const transports = [one, two].map(({ broker }) => embedded({ broker, logger }));
    const transaction = await transports[0]!.newTransaction();
    for (const transport of transports) {
      await (await transport.publisher(TOPIC)).publish(message('both'), 0, { transaction });
    }
    await transaction.commit();

    expect([await backlogOf(one), await backlogOf(two)]).toEqual(['both end', 'both end']);
  });

  it('can be shared by brokers that restart at the same time', async () => {
    const folders = [new BrokerFolder(), new BrokerFolder()];
    for (const folder of folders) {
      const kit = await folder.start({ transactions: { store: memoryMetadataStore() } });
      await publishInTransaction(kit, 'committed', 'commit');
      await kit.broker.close();
    }
    const store = memoryMetadataStore();
    // Both brokers read the id counter before either writes it.
    const put = store.put.bind(store);
    const spy = vi.spyOn(store, 'put').mockImplementation(async (...given) => {
      await vi.waitUntil(() => spy.mock.calls.length >= 2, 30_000);
      return put(...given);
    });
    const kits = await Promise.all(folders.map((folder) => folder.start({ transactions: { store } })));

    expect(await Promise.all(kits.map(backlogOf))).toEqual(['committed end', 'committed end']);
  });

  it('loses no commit at a clean restart, even just before it or behind an abandoned transaction', async () => {
    const folder = new BrokerFolder();
    const { broker } = await folder.start({ transactions: { store: memoryMetadataStore() } });
    const transport = embedded({ broker, logger: problemLog().logger });
    const publisher = await transport.publisher(TOPIC);
    const inputs = await transport.subscribe(specOf('inputs', { initialPosition: 'earliest' }));
    const committing = [];
    for (const [sequenceId, text] of ['a', 'b', 'abandoned', 'c'].entries()) {
      await broker.publish('inputs', message(text));
      const input = await inputs.receive(AbortSignal.timeout(30_000));
      const transaction = await transport.newTransaction();
      await publisher.publish(message(text), sequenceId, { transaction });
      await inputs.acknowledge([input!.id], { transaction });
      if (text !== 'abandoned') committing.push(transaction);
    }
    for (const transaction of committing) await transaction.commit();
    await transport.close();
    const after = await folder.start();

    expect(await backlogOf(after)).toBe('a b c end');
    expect([...after.broker.stats('inputs').subscriptions.values()].map(({ backlog }) => backlog)).toEqual([1]);
  });
});

describe('a durable topic without subscriptions', () => {
  it('keeps its messages through restarts, later publishes and readers', async () => {
    const folder = new BrokerFolder();
    await (await folder.start()).publish('a', 'b');
    await folder.start();
    await (await folder.start()).publish('c');
    const kit = await folder.start();
    await kit.publish('d');
    const reader = await kit.connect('exclusive');
    await reader.ack('a', 'b', 'c', 'd');
    reader.handle.unsubscribe();

    expect(await backlogOf(await folder.start())).toBe('a b c d end');
  });

  it('keeps at most one full ledger, however often the broker restarts', async () => {
    const folder = new BrokerFolder();
    for (const text of ['a', 'b', 'c', 'd', 'e']) await (await folder.start({ maxLedgerEntries: 3 })).publish(text);

    expect(await folder.storedTexts()).toEqual(['d', 'e']);
  });
});

describe('the schemas of a durable broker', () => {
  const record = (type: string, ...more: object[]): SchemaInfo => ({
    type: 'json',
    definition: JSON.stringify({ type: 'record', name: 'Order', fields: [{ name: 'id', type }, ...more] }),
  });
  const first = record('string');
  const second = record('string', { name: 'n', type: 'int', default: 0 });

  it('survive restarts in their order, without any message', async () => {
    const folder = new BrokerFolder();
    const { broker } = await folder.start();
    broker.createPartitionedTopic('parts', 2);
    const transport = embedded({ broker });
    await transport.subscribe(specOf('consumed', { schema: first }));
    for (const schema of [first, second]) await transport.publisher('parts', { schema });
    await transport.close();
    await folder.start();
    const after = embedded({ broker: (await folder.start()).broker });

    expect([await after.schemaOf('consumed'), await after.schemaOf('parts', '0')]).toEqual([first, first]);
    expect(await after.schemaOf('parts')).toEqual(second);
    await expect(after.publisher('parts', { schema: record('boolean') })).rejects.toMatchObject({
      code: 'SCHEMA_INCOMPATIBLE',
    });
  });

  it('are deleted with their topic', async () => {
    const folder = new BrokerFolder();
    const { broker } = await folder.start();
    await broker.publish(TOPIC, message('a', { schema: first }));
    broker.deleteTopic(TOPIC);
    await broker.publish(TOPIC, message('b'));

    expect((await folder.start()).broker.schemas.versions(TOPIC)).toEqual([]);
  });

  it('are taken from the messages of a file without schema records, and then outlive them', async () => {
    const folder = new BrokerFolder();
    const store = folder.newStore();
    const { broker } = await folder.start({ store });
    broker.createSubscription(TOPIC, 's');
    await broker.publish(TOPIC, message('a', { schema: first }));
    await broker.written();
    expect(await store.metadata.delete('/schemas/1')).toBe(true);
    await (await (await folder.start()).connect('shared')).ack('a');
    await folder.start();

    expect(await folder.storedTexts()).toEqual([]);
    expect((await folder.start()).broker.schemas.versions(TOPIC)).toEqual([first]);
  });

  it('can be registered after a broker that shared the metadata has closed it', async () => {
    const folder = new BrokerFolder();
    const store = folder.newStore();
    const { broker } = await folder.start({ store });
    await new TestBroker({ transactions: { store: store.metadata } }).broker.close();
    await (await embedded({ broker }).publisher(TOPIC, { schema: first })).publish(message('a', { schema: first }), 0);

    expect((await folder.start()).broker.schemas.versions(TOPIC)).toEqual([first]);
  });

  it('are not confirmed while the disk is full, and are stored by the next attempt', async () => {
    const folder = new BrokerFolder();
    const store = folder.newStore();
    const transport = embedded({ broker: (await folder.start({ store })).broker });
    const put = vi.spyOn(store.metadata, 'put').mockRejectedValue(new PulseworkError('STORE_FULL', 'the disk is full'));
    await expect(transport.publisher(TOPIC, { schema: first })).rejects.toMatchObject({
      code: 'STORE_FULL',
      retriable: true,
    });
    put.mockRestore();
    await transport.publisher(TOPIC, { schema: first });

    expect((await folder.start()).broker.schemas.versions(TOPIC)).toEqual([first]);
  });
});

it('deduplication does not take a new unnamed producer for one from before a restart, even if the clock is behind', async () => {
  const folder = new BrokerFolder();
  for (const life of ['1', '2']) {
    const transport = embedded({ broker: (await folder.start({ deduplication: true })).broker });
    for (const text of ['a', 'b', 'c', 'd']) await (await transport.publisher(TOPIC)).publish(message(text + life), 0);
  }

  expect((await folder.storedTexts()).join(' ')).toBe('a1 b1 c1 d1 a2 b2 c2 d2');
});

it('a subscription created in an empty ledger keeps later messages across restarts, even if the clock is behind', async () => {
  const folder = new BrokerFolder();
  const first = await folder.start();
  await first.publish('before');
  // Each unload starts an empty ledger.
  for (let unloads = 0; unloads < 5; unloads++) first.broker.unload(TOPIC);
  first.broker.createSubscription(TOPIC, 's');
  await (await folder.start()).publish('kept');

  expect(await backlogOf(await folder.start())).toBe('kept end');
});
