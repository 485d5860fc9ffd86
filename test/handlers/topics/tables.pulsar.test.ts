// Tables and broadcasts on a real broker, through compactions and unloads.
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { Runtime, defineHandler, success, table, topic, type Logger, type RuntimeOptions } from 'pulsework';
import { diagnose, provision, rehearse } from 'pulsework/operations';
import { WireClient, wire } from 'pulsework/wire';
import { FakeClock } from 'pulsework/testing';
import { expect, onTestFinished } from 'vitest';
import { encodeSend } from '../../../src/pulsar/client/protocol/frames.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { PATIENCE_MS } from '../../support/received.js';
import { seeded } from '../../support/seeded.js';
import { startJavaProgram } from '../../support/servers/real-pulsar/client-peers.js';
import { startFrameRecorder } from '../../support/servers/real-pulsar/frames/frame-recorder.js';
import { needsClient, test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import { RawConnection } from '../../support/servers/real-pulsar/raw-connection.js';

const PATIENTLY = { timeout: PATIENCE_MS };

/** Also returns the messages of its log lines. */
async function startWorker({ serviceUrl }: SharedPulsar, options: Partial<RuntimeOptions>) {
  const logged: string[] = [];
  const log = (message: string) => void logged.push(message);
  const logger: Logger = { debug: () => {}, info: log, warn: log, error: log };
  const runtime = await Runtime.start({ transport: wire({ serviceUrl }), handlers: [], logger, ...options });
  onTestFinished(async () => {
    await runtime.close();
  });
  return { runtime, logged };
}

async function openWriter({ serviceUrl }: SharedPulsar, name: string, batching = false) {
  const publisher = await closedAfterTest(new WireClient({ serviceUrl })).publisher(name, batching ? {} : { batching });
  return (key: string, value: number | null) =>
    publisher.publish({ key, payload: value === null ? null : Buffer.from(String(value)), properties: {} });
}

const pathOf = (name: string) => `/${name.replace('://', '/')}`;

async function compact({ admin }: SharedPulsar, name: string) {
  await admin.call('PUT', `${pathOf(name)}/compaction`);
  await expect
    .poll(() => admin.call('GET', `${pathOf(name)}/compaction`), PATIENTLY)
    .toMatchObject({ status: 'SUCCESS' });
}

test.for([
  { seed: 1, partitions: 0 },
  { seed: 2, partitions: 3 },
])(
  "a table equals Java's TableView after random writes, deletes, compactions and unloads (%j)",
  { timeout: 280_000 },
  async ({ seed, partitions }, { pulsar, skip }) => {
    await needsClient('java', skip);
    const java = closedAfterTest(await startJavaProgram('TableViewPeer'));
    const name = pulsar.newTopic();
    const parts = partitions === 0 ? [name] : Array.from({ length: partitions }, (_, n) => `${name}-partition-${n}`);
    await (partitions === 0 ? pulsar.admin.createTopic(name) : pulsar.admin.createPartitionedTopic(name, partitions));
    await pulsar.admin.createSubscription(name, '__compaction');
    const random = seeded(seed);
    const below = (limit: number) => Math.floor(random() * limit);
    const writers = [await openWriter(pulsar, name), await openWriter(pulsar, name, true)];
    const expected = new Map<string, number>();
    let version = 0;
    const writeSome = () => {
      const write = writers[below(2)]!;
      const writes = Array.from({ length: 1 + below(40) }, () => {
        const key = `key-${below(60)}`;
        const value = below(3) === 0 ? null : ++version;
        if (value === null) expected.delete(key);
        else expected.set(key, value);
        return write(key, value);
      });
      return Promise.all(writes);
    };
    const disturbances = [
      (part: string) => compact(pulsar, part),
      (part: string) => pulsar.admin.unload(part),
      // The broker deletes only closed ledgers, which an unload produces.
      (part: string) => compact(pulsar, part).then(() => pulsar.admin.unload(part).then(() => pulsar.admin.trim(part))),
    ];
    const following = table(topic<number>(name));
    await startWorker(pulsar, { tables: [following] });

    for (let round = 0; round < 5; round++) {
      for (let step = 0; step < 4; step++) {
        await writeSome();
        await Promise.all([disturbances[below(3)]!(parts[below(parts.length)]!), below(2) === 0 && writeSome()]);
      }
      const view = (await java.request('load', { url: pulsar.serviceUrl, topic: name })) as Record<string, string>;
      const inJava = new Map(Object.entries(view).map(([key, value]) => [key, Number(value)]));
      const fresh = table(topic<number>(name));
      const { runtime } = await startWorker(pulsar, { tables: [fresh] });

      expect(inJava).toEqual(expected);
      expect(new Map(fresh)).toEqual(inJava);
      await expect.poll(() => new Map(following), PATIENTLY).toEqual(inJava);
      await runtime.close();
    }
  },
);

test('a table loads a topic whose last message, a tombstone, was compacted away', async ({ pulsar }) => {
  const name = pulsar.newTopic();
  const write = await openWriter(pulsar, name);
  for (const [key, value] of [['tea', 1] as const, ['jam', 2] as const, ['jam', null] as const]) {
    await write(key, value);
  }
  await compact(pulsar, name);
  const prices = table(topic<number>(name));
  await startWorker(pulsar, { tables: [prices] });

  expect([...prices]).toEqual([['tea', 1]]);
});

test('a table drops a key whose tombstone was compacted and deleted during a disconnect', async ({ pulsar, proxy }) => {
  const name = pulsar.newTopic();
  const write = await openWriter(pulsar, name);
  await write('jam', 1);
  await write('tea', 2);
  const prices = table(topic<number>(name));
  const { runtime } = await startWorker(pulsar, {
    tables: [prices],
    transport: wire({ serviceUrl: proxy.serviceUrl }),
  });
  proxy.refuse();
  proxy.reset();
  await expect.poll(() => runtime.tableHealth(), PATIENTLY).toMatchObject([{ state: 'stale' }]);
  await write('jam', null);
  await compact(pulsar, name);
  await pulsar.admin.unload(name);
  await pulsar.admin.trim(name);
  await write('rye', 3);
  proxy.heal();
  await expect.poll(() => runtime.tableHealth(), PATIENTLY).toMatchObject([{ state: 'current' }]);

  expect(Object.fromEntries(prices)).toEqual({ tea: 2, rye: 3 });
});

test('a table goes on after an unload without loading again', async ({ pulsar }) => {
  const name = pulsar.newTopic();
  await pulsar.admin.createTopic(name);
  await pulsar.admin.createSubscription(name, '__compaction');
  const write = await openWriter(pulsar, name);
  const prices = table(topic<number>(name));
  // In real time, the table also loads again if a busy broker sends nothing for a second after the reconnect.
  const clock = new FakeClock();
  const { runtime, logged } = await startWorker(pulsar, { tables: [prices], clock });
  await write('tea', 1);
  await expect.poll(() => prices.get('tea'), PATIENTLY).toBe(1);
  // The write starts a lag check. If the unload fails its request, the table loads again too.
  await expect.poll(() => clock.advanceBy(1).then(() => runtime.tableHealth()[0]?.lagMs), PATIENTLY).toBe(0);
  await pulsar.admin.unload(name);
  await write('tea', 2);
  const read = () => clock.advanceBy(0).then(() => [prices.get('tea'), runtime.tableHealth()[0]?.state]);
  await expect.poll(read, PATIENTLY).toEqual([2, 'current']);

  expect(logged.filter((message) => message === 'table loaded')).toHaveLength(1);
});

test.for([0, 2])(
  'a table keeps its keys through a restart although nobody ran provision (%i partitions)',
  async (partitions, { pulsar }) => {
    const name = pulsar.newTopic();
    const parts = partitions === 0 ? [name] : Array.from({ length: partitions }, (_, n) => `${name}-partition-${n}`);
    if (partitions > 0) await pulsar.admin.createPartitionedTopic(name, partitions);
    const workers = await Promise.all([1, 2, 3].map(() => startWorker(pulsar, { tables: [table(topic(name))] })));
    const write = await openWriter(pulsar, name);
    await write('tea', 1);
    await write('jam', 2);
    for (const { runtime } of workers) await runtime.close();
    for (const part of parts) await pulsar.admin.unload(part).then(() => pulsar.admin.trim(part));
    const prices = table(topic<number>(name));
    workers.push(await startWorker(pulsar, { tables: [prices] }));

    expect(Object.fromEntries(prices)).toEqual({ tea: 1, jam: 2 });
    expect(workers.flatMap(({ logged }) => logged).filter((message) => message.includes('provision'))).toEqual([]);
    for (const part of parts) await compact(pulsar, part);
  },
);

test('a worker starts with a warning if it may not create the compaction subscription', async ({ pulsar }) => {
  const namespace = `public/tables-${randomUUID()}`;
  await pulsar.admin.createNamespace(namespace);
  await pulsar.admin.call('POST', `/namespaces/${namespace}/autoSubscriptionCreation`, {
    allowAutoSubscriptionCreation: false,
  });
  const config = { namespace, tables: [table(topic('prices'))] };
  const warningsAtStart = async () =>
    (await startWorker(pulsar, config)).logged.filter((message) => message.includes('pulsework provision'));
  expect(await warningsAtStart()).toHaveLength(1);

  await pulsar.admin.createSubscription(`persistent://${namespace}/prices`, '__compaction');

  expect(await warningsAtStart()).toEqual([]);
});

test('a table loads a topic that ends in an incomplete chunked message', async ({ pulsar }) => {
  const name = pulsar.newTopic();
  await (
    await openWriter(pulsar, name)
  )('tea', 1);
  const raw = closedAfterTest(await RawConnection.open(pulsar.serviceUrl));
  await raw.ask('PRODUCER', { topic: name, producerId: 1, requestId: 1 });
  const chunk = { uuid: 'u', numChunksFromMsg: 2, totalChunkMsgSize: 4, chunkId: 0 };
  const metadata = { producerName: 'p', sequenceId: 0, publishTime: Date.now(), partitionKey: 'tea', ...chunk };
  raw.raw(encodeSend({ producerId: 1, sequenceId: 0 }, metadata, Buffer.from('12')));
  await raw.next('SEND_RECEIPT', 1);
  const prices = table(topic<number>(name));
  await startWorker(pulsar, { tables: [prices] });

  expect([...prices]).toEqual([['tea', 1]]);
});

test('three workers each receive every broadcast through an unload, and leave no subscription', async ({ pulsar }) => {
  const name = await pulsar.admin.newTopicWithPolicy('retention', {
    retentionTimeInMinutes: 60,
    retentionSizeInMB: -1,
  });
  const write = await openWriter(pulsar, name);
  await write('old', 0);
  const received: unknown[][] = [[], [], []];
  const handlersOf = (list: unknown[]) => [
    defineHandler({
      ...{ name: 'evict', source: name, subscription: 'cache' },
      type: 'broadcast',
      handle: ({ payload }) => (list.push(payload), success()),
    }),
  ];
  const transports = received.map(() => wire({ serviceUrl: pulsar.serviceUrl }));
  const workers = [];
  for (const [at, transport] of transports.entries()) {
    workers.push(await startWorker(pulsar, { transport, handlers: handlersOf(received[at]!) }));
  }
  const values = Array.from({ length: 30 }, (_, n) => n + 1);
  for (const value of values) await Promise.all([write('key', value), value % 10 === 5 && pulsar.admin.unload(name)]);
  await expect.poll(() => received.map((list) => list.at(-1)), PATIENTLY).toEqual([30, 30, 30]);

  // The producer repeats a publish whose receipt was lost in the unload.
  expect([...new Set(received[0])]).toEqual(values);
  expect(received.slice(1)).toEqual([received[0], received[0]]);
  expect(workers.flatMap(({ logged }) => logged).filter((message) => message.includes('missed'))).toEqual([]);
  const operator = closedAfterTest(wire({ serviceUrl: pulsar.serviceUrl, adminUrl: pulsar.address.adminUrl }));
  const namespace = name.split('/').slice(2, 4).join('/');
  expect((await rehearse({ namespace, handlers: handlersOf([]) }, operator)).findings).toEqual([]);
  for (const transport of transports) transport.destroy();
  await expect.poll(() => pulsar.admin.call('GET', `${pathOf(name)}/subscriptions`), PATIENTLY).toEqual([]);
});

test('doctor reports a table that can lose its keys until provision has enabled compaction', async ({ pulsar }) => {
  const namespace = `public/tables-${randomUUID()}`;
  await pulsar.admin.createNamespace(namespace);
  const transport = closedAfterTest(wire({ serviceUrl: pulsar.serviceUrl, adminUrl: pulsar.address.adminUrl }));
  const evict = { name: 'evict', source: 'changes', subscription: 'cache', handle: () => success() };
  const config = {
    namespace,
    tables: [table(topic('prices'))],
    handlers: [defineHandler({ ...evict, type: 'broadcast' })],
  };
  const retentionProblems = async () =>
    (await diagnose(config, transport)).flatMap(({ check, status, message }) =>
      check === 'retention' ? `${status}: ${message}` : [],
    );
  const noRetention = expect.stringMatching(/^warning: \S+changes has no retention/);
  const lagNote = expect.stringMatching(/^ok: table \S+prices can miss updates/);
  const notCompacted = expect.stringMatching(/^error: .*can delete its keys/);
  expect(await retentionProblems()).toEqual([noRetention, notCompacted, lagNote]);

  const steps = await provision(config, transport);

  expect(steps.filter(({ kind }) => kind === 'subscription')).toMatchObject([{ detail: '__compaction' }]);
  expect(steps).toContainEqual(expect.objectContaining({ detail: 'compact', status: 'created' }));
  expect(await retentionProblems()).toEqual([noRetention, lagNote]);
  expect((await provision(config, transport)).filter(({ status }) => status !== 'exists')).toEqual([]);
});

test('a new worker loads an encrypted table after its batching producer and a compaction', async ({ pulsar }) => {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const encryptionKeys = { prices: privateKey.export({ type: 'pkcs8', format: 'pem' }) };
  const name = pulsar.newTopic();
  const changes = topic<number>(name, { producer: { batching: true, encryptWith: ['prices'] } });
  const start = (tables: RuntimeOptions['tables']) =>
    startWorker(pulsar, { tables, transport: wire({ serviceUrl: pulsar.serviceUrl, encryptionKeys }) });
  const publisher = (await start([table(changes)])).runtime.publisher(changes);
  await publisher.publish(1, { key: 'jam' });
  await Promise.all(['rye', 'tea'].map((key) => publisher.publish(2, { key })));
  await compact(pulsar, name);
  const prices = table(changes);
  await start([prices]);

  expect(Object.fromEntries(prices)).toEqual({ jam: 1, rye: 2, tea: 2 });
});

test.for([true, false])(
  'a broadcast that has received nothing warns after a reconnect only if a ledger has closed (%s)',
  async (hasClosed, { pulsar }) => {
    const name = pulsar.newTopic();
    const route = await startFrameRecorder(pulsar.serviceUrl);
    onTestFinished(route.close);
    const received: unknown[] = [];
    const handler = defineHandler({
      ...{ name: 'evict', source: name, subscription: 'cache', type: 'broadcast' },
      handle: ({ payload }) => (received.push(payload), success()),
    });
    const transport = wire({ serviceUrl: route.serviceUrl, reconnectMaxMs: 500 });
    const { logged } = await startWorker(pulsar, { handlers: [handler], transport });
    const write = await openWriter(pulsar, name);
    const reconnect = route.disconnect();
    await write('key', 1);
    if (hasClosed) {
      await pulsar.admin.unload(name);
      await write('key', 2);
      const ledgerCount = async () => {
        await pulsar.admin.trim(name);
        return ((await pulsar.admin.call('GET', `${pathOf(name)}/internalStats`)) as { ledgers: [] }).ledgers.length;
      };
      await expect.poll(ledgerCount, PATIENTLY).toBe(1);
    }
    reconnect();

    await expect.poll(() => received, PATIENTLY).toEqual([hasClosed ? 2 : 1]);
    expect(logged.some((message) => message.includes('may have missed'))).toBe(hasClosed);
  },
);
