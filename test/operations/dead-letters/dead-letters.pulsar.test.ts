// Dead letter operations on real Pulsar.
import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { poison, success, topic } from 'pulsework';
import { wire, type WireOptions } from 'pulsework/wire';
import { expect, vi } from 'vitest';
import { DEAD_LETTER_CASES } from '../../support/fixtures/dead-letter-cases.js';
import { DeadLetterWorld, listAll, numbersOf } from '../../support/fixtures/dead-letter-world.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { CLIENTS } from '../../support/servers/real-pulsar/each-client.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';

function worldOn(pulsar: SharedPulsar, source = pulsar.newTopic(), options?: Partial<WireOptions>): DeadLetterWorld {
  return new DeadLetterWorld(() => wire({ ...options, serviceUrl: pulsar.serviceUrl }), source);
}

for (const [title, run] of DEAD_LETTER_CASES) test(title, ({ pulsar }) => run(worldOn(pulsar)));

test('a redrive handles all dead letters of a partitioned topic even if the topic is unloaded midway', async ({
  pulsar,
}) => {
  const world = worldOn(pulsar);
  await pulsar.admin.createPartitionedTopic(world.queue, 2);
  await world.store(200);
  world.outcome = async () => {
    if (world.runs.length === 5) await pulsar.admin.unload(world.queue);
    return success();
  };

  const result = await world.letters([world.handler({ concurrency: 1 })]).redrive();

  expect([result.completed, new Set(numbersOf(world.runs)).size]).toEqual([200, 200]);
});

test('a dead letter scan prefetches even when the caller iterates slowly', async ({ pulsar }) => {
  const world = worldOn(pulsar);
  await world.store(300);
  const listing = world.letters().list();

  await listing.next();

  const stats = (): Promise<unknown> => pulsar.admin.stats(world.queue);
  const msgOutCounter: unknown = expect.toSatisfy((sent: number) => sent >= 300);
  await expect.poll(stats, { timeout: 60_000 }).toMatchObject({ msgOutCounter });
  await listing.return();
});

test('a chunked dead letter causes no warning about an incomplete scan, and its redrive acknowledges all its chunks', async ({
  pulsar,
}) => {
  const world = worldOn(pulsar);
  const publisher = await world.transport().publisher(world.queue, { initialSubscription: 'billing', chunking: true });
  const payload = Buffer.from(JSON.stringify({ n: 7, padding: 'x'.repeat(6_000_000) }));
  await publisher.publish({ payload, properties: {} }, publisher.nextSequenceId());
  await world.store(1);
  const logger = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };
  const letters = world.letters([world.handler()], { logger });
  await letters.purge({ key: 'k0' });

  await letters.redrive();

  expect(numbersOf(world.runs)).toEqual([7]);
  expect(logger.warn.mock.calls.join()).not.toContain('incomplete');
  expect((await pulsar.admin.stats(world.queue)).subscriptions['billing']?.msgBacklog).toBe(0);
});

test('an encrypted dead letter cannot be read or redriven without the key, and is still encrypted after it fails again', async ({
  pulsar,
}) => {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'secp521r1' });
  const keyless = worldOn(pulsar);
  const app = privateKey.export({ type: 'sec1', format: 'pem' });
  const world = worldOn(pulsar, keyless.source, { encryptionKeys: { app } });
  const handlers = [world.handler({ retryTopic: true })];
  await world.fail(handlers, 1, topic(world.source, { producer: { encryptWith: ['app'] } }));
  const letters = world.letters(handlers);
  world.outcome = () => poison('again');

  await letters.redrive({ via: 'handler' });
  await letters.redrive({ via: 'retry-topic' });

  const newest = async (): Promise<unknown> => (await listAll(letters)).at(-1);
  await expect.poll(newest, { timeout: 60_000 }).toMatchObject({ payload: { n: 0 }, redrives: 2 });
  expect((await listAll(keyless.letters())).at(-1)?.payloadError).toContain('encrypted');
  const problems = [{ reason: expect.stringContaining('encrypted') }];
  expect(await keyless.letters().redrive()).toMatchObject({ completed: 0, problems });
});

test('an import restores purged dead letters with their ids, and encrypts them again', async ({ pulsar }) => {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'secp521r1' });
  const keyless = worldOn(pulsar);
  const app = privateKey.export({ type: 'sec1', format: 'pem' });
  const world = worldOn(pulsar, keyless.source, { encryptionKeys: { app } });
  await world.fail([world.handler()], 2, topic(world.source, { producer: { encryptWith: ['app'] } }));
  const letters = world.letters();
  const before = (await listAll(letters)).map(({ id, payload, failedAtMs }) => ({ id, payload, failedAtMs }));
  const input = [];
  for await (const line of letters.export()) input.push(Buffer.from(line));
  await letters.purge({ all: true });

  const results = [await letters.import({ input }), await letters.import({ input })];

  expect(results).toMatchObject([{ imported: 2 }, { existing: 2 }]);
  expect(await listAll(letters)).toMatchObject(before);
  expect((await listAll(keyless.letters()))[0]?.payloadError).toContain('encrypted');
});

for (const { client, test } of CLIENTS) {
  test(`dead letters written by the ${client} client are listed and redriven`, async ({ pulsar, peer }) => {
    const world = worldOn(pulsar);
    await world.store(0);
    const consumer = await peer.subscribe(pulsar.serviceUrl, world.source, {
      subscription: 'billing',
      type: 'shared',
      negativeAckDelayMs: 100,
      deadLetter: { maxRedeliverCount: 1 },
    });
    await peer.produce(pulsar.serviceUrl, world.source, [{ value: '{"n":5}', key: 'k', properties: { a: 'b' } }]);
    for (let delivery = 1; delivery <= 2; delivery++) await consumer.negativeAcknowledge(await consumer.receive(1));
    const moving = consumer.receive(1, 30_000).catch(() => []);
    const withoutConfig = world.letters([]);
    const query = { topic: world.queue, subscription: 'billing' };
    await expect
      .poll(async () => (await listAll(withoutConfig, query))[0], { timeout: 60_000 })
      .toMatchObject({ payload: { n: 5 }, cause: 'unknown', originTopic: world.source, subscription: 'billing' });
    await consumer.close();
    await moving;

    await world.letters().redrive({ handler: 'charge' });

    expect(world.runs[0]).toMatchObject({ payload: { n: 5 }, key: 'k', attempt: 1, properties: { a: 'b' } });
  });
}

test('a limit selects the same letters of a partitioned topic in every call, with the ids that a consumer sees', async ({
  pulsar,
}) => {
  const world = worldOn(pulsar);
  await pulsar.admin.createPartitionedTopic(world.queue, 4);
  await world.store(400);
  const letters = world.letters();
  const ids = async (limit?: number): Promise<string[]> => (await listAll(letters, { limit })).map(({ id }) => id);
  const all = await ids();
  expect(new Set(all.map((id) => id.split(':')[2]))).toEqual(new Set(['0', '1', '2', '3']));

  for (const start of [0, 100, 200]) {
    expect(await ids(100)).toEqual(all.slice(start, start + 100));
    await letters.purge({ all: true, limit: 100 });
  }

  expect(await ids()).toEqual(all.slice(300));
});

test('an export without the decryption key writes its lines and then fails', async ({ pulsar, onTestFinished }) => {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'secp521r1' });
  const app = privateKey.export({ type: 'sec1', format: 'pem' });
  const world = worldOn(pulsar, pulsar.newTopic(), { encryptionKeys: { app } });
  await world.fail([world.handler()], 2, topic(world.source, { producer: { encryptWith: ['app'] } }));
  const cwd = mkdtempSync(join(tmpdir(), 'pulsework-export-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const setup = { cwd, env: { PULSAR_URL: pulsar.serviceUrl }, config: { handlers: [world.handler()] } };

  const result = await runCli(['dead-letters', 'export', '--output', 'letters.ndjson'], setup);

  expect(result).toMatchObject({ code: 1, stdout: '', stderr: expect.stringContaining('cannot restore 2 of the') });
  expect(readFileSync(join(cwd, 'letters.ndjson'), 'utf8').trimEnd().split('\n')).toHaveLength(2);
});
