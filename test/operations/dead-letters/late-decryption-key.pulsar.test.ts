// A worker dead-letters encrypted entries before it has their key, and an operator redrives them with the key.
import { generateKeyPairSync } from 'node:crypto';
import { poison, success, topic } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { wire } from 'pulsework/wire';
import { expect } from 'vitest';
import { DeadLetterWorld, listAll, numbersOf, until } from '../../support/fixtures/dead-letter-world.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';

const codec = avroCodec<{ n: number }>({ type: 'record', name: 'Order', fields: [{ name: 'n', type: 'int' }] });

test.for([
  { via: 'handler', batching: false },
  { via: 'handler', batching: true },
  { via: 'retry-topic', batching: true },
] as const)('a redrive via $via decrypts raw entries (batching: $batching)', async ({ via, batching }, { pulsar }) => {
  const { serviceUrl } = pulsar;
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'secp521r1' });
  const encryptionKeys = { app: privateKey.export({ type: 'sec1', format: 'pem' }) };
  const keyless = new DeadLetterWorld(() => wire({ serviceUrl }), pulsar.newTopic());
  const world = new DeadLetterWorld(() => wire({ serviceUrl, encryptionKeys }), keyless.source);
  const handlers = [world.handler({ source: topic(world.source, { codec }), retryTopic: true })];
  const worker = await keyless.fail(handlers, 0);
  const { schema } = codec.pulsar;
  const request = { encryptWith: ['app'], compression: 'zlib', batching, schema } as const;
  const publisher = await world.transport().publisher(world.source, request);
  const publish = (n: number) =>
    publisher.publish(
      { payload: codec.encode({ n }), key: 'k', properties: { n: `${n}` } },
      publisher.nextSequenceId(),
    );
  await Promise.all([0, 1, 2].map(publish));
  const skipped = batching ? 1 : 3;
  await expect.poll(() => listAll(keyless.letters(handlers)), { timeout: 60_000 }).toHaveLength(skipped);
  await worker.close();
  const withoutKey = await keyless.letters(handlers).redrive({ via });
  await world.fail(handlers, 0);
  world.outcome = ({ properties }) => (properties['n'] === '1' ? poison('declined') : success());

  expect(await world.letters(handlers).redrive({ via })).toMatchObject({ skipped: 0 });

  await until(() => world.runs.length === 3);
  expect(numbersOf(world.runs)).toEqual([0, 1, 2]);
  expect(new Set(world.runs.map(({ originId }) => originId)).size).toBe(3);
  expect(world.runs[0]?.key).toBe('k');
  expect(world.runs[0]?.properties).not.toHaveProperty('pulsework-entry');
  await expect.poll(() => listAll(world.letters(handlers)), { timeout: 60_000 }).toMatchObject([{ payload: { n: 1 } }]);
  expect((await listAll(keyless.letters(handlers)))[0]?.payloadError).toContain('encrypted');
  expect(withoutKey).toMatchObject({ skipped, problems: [{ reason: expect.stringContaining('add the private key') }] });
});
