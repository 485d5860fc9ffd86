// End-to-end encryption between handlers and the Java client.
import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Runtime, defineHandler, fixedBackoff, success, textCodec, topic, type RuntimeOptions } from 'pulsework';
import { sqliteOutbox } from 'pulsework/sqlite';
import { wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { sqliteDrivers } from '../../support/fixtures/metadata-places.js';
import { SILENT, message, numbers, publishAll, specOf } from '../../support/pulsar-client/message-kit.js';
import { PATIENCE_MS, receive, textOf } from '../../support/received.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';
import { testCodec } from '../../support/workflow/test-codec.js';

const publicKeyEncoding = { type: 'spki', format: 'pem' } as const;
const KEYS = {
  rsa: generateKeyPairSync('rsa', {
    modulusLength: 2048,
    publicKeyEncoding,
    privateKeyEncoding: { type: 'pkcs1', format: 'pem' },
  }),
  ec: generateKeyPairSync('ec', {
    namedCurve: 'secp521r1',
    publicKeyEncoding,
    privateKeyEncoding: { type: 'sec1', format: 'pem' },
  }),
};
const dataUrl = (pem: string): string => `data:application/x-pem-file;base64,${Buffer.from(pem).toString('base64')}`;
const encryptWith = ['app'];
const workflowCodec = testCodec();

async function start(
  serviceUrl: string,
  app: string,
  handlers: RuntimeOptions['handlers'],
  outbox?: RuntimeOptions['outbox'],
): Promise<void> {
  const transport = wire({ serviceUrl, encryptionKeys: { app } });
  const runtime = await Runtime.start({ transport, handlers, outbox, workflowCodec, logger: SILENT });
  onTestFinished(async () => {
    await runtime.drain();
  });
}

test.for([
  { title: 'RSA', keys: KEYS.rsa, theirs: {}, ours: {} },
  { title: 'EC', keys: KEYS.ec, theirs: {}, ours: {} },
  {
    title: 'compressed batches',
    keys: KEYS.rsa,
    theirs: { batching: 'on', compression: 'lz4' },
    ours: { batching: true, compression: 'zlib' },
  },
  { title: 'chunks', keys: KEYS.rsa, theirs: { chunkBytes: 2_048 }, ours: { chunking: true } },
] as const)(
  'encrypted messages round-trip between Java and a handler: $title',
  async ({ keys, theirs, ours }, { pulsar, java }) => {
    const { serviceUrl } = pulsar;
    const name = await pulsar.admin.newTopicWithPolicy('encryptionRequired', true);
    const source = topic(name, { codec: textCodec });
    const replies = topic(`${name}-replies`, { codec: textCodec, producer: { ...ours, encryptWith } });
    const consumer = await java.subscribe(serviceUrl, replies.name, {
      subscription: 's',
      privateKey: dataUrl(keys.privateKey),
    });
    await start(serviceUrl, keys.privateKey, [
      defineHandler({
        name: 'echo',
        source,
        subscription: 's',
        handle: ({ payload }) => success(replies.message(payload)),
      }),
    ]);
    const values = numbers(3).map((digit) => digit.repeat(5_000));
    await java.produce(
      serviceUrl,
      name,
      values.map((value) => ({ value })),
      { ...theirs, publicKey: dataUrl(keys.publicKey) },
    );

    expect((await consumer.receive(3, PATIENCE_MS)).map(({ value }) => String(value)).sort()).toEqual(values);
  },
);

test('Java decrypts and reassembles a chunked message that was encrypted with two keys, using only one private key', async ({
  pulsar,
  java,
}) => {
  const { serviceUrl } = pulsar;
  const name = pulsar.newTopic();
  const consumer = await java.subscribe(serviceUrl, name, {
    subscription: 's',
    privateKey: dataUrl(KEYS.rsa.privateKey),
  });
  const { client } = closedAfterTest(
    wire({ serviceUrl, encryptionKeys: { app: KEYS.rsa.publicKey, audit: KEYS.ec.publicKey } }),
  );
  const options = { encryptWith: ['app', 'audit'], batching: false, chunking: true, maxChunkBytes: 1_024 } as const;
  await publishAll(await client.publisher(name, options), [message('x'.repeat(5_000))]);

  expect(String((await consumer.receive(1, PATIENCE_MS))[0]?.value)).toBe('x'.repeat(5_000));
});

test('a consumer without the private key cannot read the payload from an encrypted retry message, a dead letter or their properties', async ({
  pulsar,
  java,
}) => {
  const { serviceUrl } = pulsar;
  const name = pulsar.newTopic();
  const { publicKey, privateKey } = KEYS.rsa;
  const outsider = closedAfterTest(wire({ serviceUrl }));
  const watch = (suffix: string) =>
    outsider.subscribe(specOf(`${name}-s-${suffix}`, { subscription: 'raw', deliverUnreadable: true }));
  const watched = [await watch('RETRY'), await watch('DLQ')];
  const operator = await java.subscribe(serviceUrl, `${name}-s-DLQ`, {
    subscription: 'operator',
    privateKey: dataUrl(privateKey),
  });
  const failing = defineHandler({
    name: 'failing',
    source: topic(name, { codec: textCodec }),
    subscription: 's',
    retryTopic: true,
    redelivery: { maxDeliveries: 2, backoff: fixedBackoff(1_100) },
    handle: ({ payload }) => {
      throw new Error(`cannot process ${payload}`);
    },
  });
  await start(serviceUrl, privateKey, [failing]);
  await java.produce(serviceUrl, name, [{ value: 'confidential' }], { publicKey: dataUrl(publicKey) });

  for (const subscription of watched) {
    const letters = await receive(subscription, 1);
    expect(letters[0]?.unreadable).toContain('encrypted with the key "app"');
    expect(JSON.stringify(letters.map((letter) => [textOf(letter), letter.properties]))).not.toContain('confidential');
  }
  expect(String((await operator.receive(1, PATIENCE_MS))[0]?.value)).toBe('confidential');
});

test('a wrong private key makes a message unreadable', async ({ pulsar }) => {
  const name = pulsar.newTopic();
  const withKey = (app: string) => closedAfterTest(wire({ serviceUrl: pulsar.serviceUrl, encryptionKeys: { app } }));
  const subscription = await withKey(KEYS.ec.privateKey).subscribe(specOf(name, { deliverUnreadable: true }));
  await publishAll(await withKey(KEYS.rsa.publicKey).publisher(name, { encryptWith }), [message('confidential')]);

  expect((await receive(subscription, 1))[0]?.unreadable).toContain('does not decrypt it');
});

test('an outbox message is encrypted even when the relay does not know its topic definition', async ({ pulsar }) => {
  const { serviceUrl } = pulsar;
  const secrets = topic(pulsar.newTopic(), { producer: { encryptWith } });
  const raw = await closedAfterTest(wire({ serviceUrl })).subscribe(specOf(secrets.name, { deliverUnreadable: true }));
  const [Database] = Object.values(sqliteDrivers);
  if (Database === undefined) throw new Error('no SQLite driver is installed');
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-encryption-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const database = closedAfterTest(new Database(join(folder, 'service.db')));
  const outbox = sqliteOutbox({ database });
  await outbox.open({ workflowCodec });
  database.exec('BEGIN');
  outbox.add(database, secrets.message('confidential'));
  database.exec('COMMIT');
  await start(serviceUrl, KEYS.rsa.publicKey, [], outbox);

  expect((await receive(raw, 1))[0]?.unreadable).toContain('encrypted with the key "app"');
});

test('the dead letter policy of a WireClient consumer keeps a message encrypted', async ({ pulsar }) => {
  const { serviceUrl } = pulsar;
  const name = pulsar.newTopic();
  const raw = await closedAfterTest(wire({ serviceUrl })).subscribe(
    specOf(`${name}-s-DLQ`, { deliverUnreadable: true }),
  );
  const { client } = closedAfterTest(wire({ serviceUrl, encryptionKeys: { app: KEYS.rsa.privateKey } }));
  const consumer = await client.subscribe({
    topics: [name],
    subscription: 's',
    negativeAckRedeliveryDelayMs: 1,
    deadLetterPolicy: { maxRedeliverCount: 1 },
  });
  await publishAll(await client.publisher(name, { encryptWith }), [message('confidential')]);
  for (let delivery = 0; delivery < 2; delivery++) {
    const received = await consumer.receive(AbortSignal.timeout(PATIENCE_MS));
    if (received !== undefined) consumer.negativeAcknowledge(received);
  }

  expect((await receive(raw, 1))[0]?.unreadable).toContain('encrypted with the key "app"');
});
