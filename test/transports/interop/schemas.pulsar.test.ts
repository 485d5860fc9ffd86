// Handlers share topics with typed Java and Python clients, in namespaces that enforce schemas.
import { randomUUID } from 'node:crypto';
import { clone, create, createFileRegistry, fromJson } from '@bufbuild/protobuf';
import { FieldSchema, Field_Kind, FileDescriptorProtoSchema, StructSchema } from '@bufbuild/protobuf/wkt';
import { afterAll, expect, vi } from 'vitest';
import { z } from 'zod';
import { avroCodec, avroFormat } from '../../../src/avro.js';
import {
  Runtime,
  bytesCodec,
  defineHandler,
  fixedBackoff,
  jsonCodec,
  poison,
  retry,
  topic,
  type Codec,
  type HandlerOptions,
  type Transport,
} from '../../../src/index.js';
import { protobufCodec, protobufFormat, protobufNativeCodec } from '../../../src/protobuf.js';
import { pulsar as official } from '../../../src/pulsar.js';
import * as schemas from '../../../src/schemas.js';
import { wire } from '../../../src/wire.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { problemLog } from '../../support/problem-log.js';
import { test as base } from '../../support/pulsar-client/addon-test.js';
import { needsClient, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import type { Peer } from '../../support/servers/real-pulsar/peer.js';
import { javaSchemaPeer, pythonSchemaPeer } from '../../support/servers/real-pulsar/schemas/schema-peers.js';

type Client = (command: 'register' | 'write' | 'read' | 'auto', topic: string, sample: string) => Promise<unknown>;

const peers: { java?: Promise<Peer>; python?: Promise<Peer> } = {};
let enforced: Promise<string> | undefined;
afterAll(() => Promise.all(Object.values(peers).map(async (peer) => (await peer).close())));

const clientOf =
  (peer: Peer): Client =>
  (command, source, sample) =>
    peer.request(command, { topic: source, sample });

const test = base.extend<{ typedJava: Client; typedPython: Client; source: string }>({
  typedJava: async ({ pulsar, skip }, use) => {
    await needsClient('java', skip);
    await use(clientOf(await (peers.java ??= javaSchemaPeer(pulsar.serviceUrl))));
  },
  typedPython: async ({ pulsar, skip }, use) => {
    await needsClient('python', skip);
    await use(clientOf(await (peers.python ??= pythonSchemaPeer(pulsar.serviceUrl))));
  },
  source: async ({ pulsar }, use) =>
    use(`${await (enforced ??= pulsar.admin.newTopicWithPolicy('schemaValidationEnforced', true))}-${randomUUID()}`),
});

const connect = ({ serviceUrl }: SharedPulsar): Transport => wire({ serviceUrl });
const letters = (source: string): string => `${source}-s-DLQ`;
const auto = schemas.autoCodec(avroFormat, protobufFormat);

/** Starts a handler that records and dead-letters every payload. With a retry topic, it first retries once. */
async function worker(transport: Transport, source: string, codec: Codec, options: HandlerOptions = {}) {
  const seen: unknown[] = [];
  const log = problemLog();
  const handler = defineHandler({
    ...options,
    name: 'worker',
    source: topic(source, { codec }),
    subscription: 's',
    handle({ payload, attempt }) {
      if (options.retryTopic === true && attempt === 1) return retry('later');
      seen.push(payload);
      return poison('rejected');
    },
  });
  const runtime = closedAfterTest(await Runtime.start({ transport, handlers: [handler], logger: log.logger }));
  return {
    publish: (to: string, value: unknown, as = codec) => runtime.publisher(topic(to, { codec: as })).publish(value),
    receives: (value: unknown) => vi.waitFor(() => expect(seen, log.problems()).toContainEqual(value), 60_000),
  };
}

/** Waits until the worker has registered it. A typed consumer that came first would register its own. */
async function deadLetterSchema(pulsar: SharedPulsar, source: string): Promise<void> {
  const registry = closedAfterTest(connect(pulsar));
  await vi.waitFor(async () => expect(await registry.schemaOf?.(letters(source))).toBeDefined(), 60_000);
}

const nullable = (name: string, type: unknown) => ({ name, type: ['null', type], default: null });
const ORDER_DEFINITION = {
  type: 'record',
  name: 'SchemaPeer.Order',
  fields: [
    { name: 'id', type: 'long' },
    nullable('note', 'string'),
    nullable('status', { type: 'enum', name: 'Status', symbols: ['NEW', 'PAID'] }),
    nullable('placedAt', { type: 'long', logicalType: 'timestamp-millis' }),
    nullable('dueOn', { type: 'int', logicalType: 'date' }),
    nullable('total', { type: 'bytes', logicalType: 'decimal', precision: 24, scale: 2 }),
    nullable('tags', { type: 'array', items: 'string' }),
    nullable('counts', { type: 'map', values: 'int' }),
    nullable('token', 'bytes'),
  ],
};
const ORDER = {
  id: 9_007_199_254_740_993n,
  note: null,
  status: 'PAID',
  placedAt: new Date('2024-02-29T12:00:00.123Z'),
  dueOn: '2024-03-01',
  total: '-12345678901234567890.10',
  tags: ['a', 'ü'],
  counts: { x: 2 },
  token: Buffer.from([0, 255]),
};
const FIELD = create(FieldSchema, { name: 'id', number: 7, kind: Field_Kind.TYPE_INT64, options: [{ name: 'o' }] });
const USER = { name: 'Ann', fax: '555' };
const NAMED = { name: 'SchemaPeer.User' };
const User = z.object({ name: z.string().nullable(), fax: z.string().nullable() });
/** Adds one field and removes another. */
const NextUser = z.object({ age: z.int32().nullable(), name: z.string().nullable() });
const RECORD_CODECS = { avro: avroCodec, json: schemas.jsonSchemaCodec };
const pairs = (encoding: 'inline' | 'separated', user: z.ZodObject = User) =>
  schemas.keyValueCodec(schemas.int32Codec, avroCodec(user, NAMED), { encoding });

/** The last column is a part of what AUTO_CONSUME shows. Java has no generic reader for PROTOBUF. */
const SAMPLES: [string, Codec, unknown, string?][] = [
  ['string', schemas.stringCodec, 'grün', 'STRING grün'],
  ['boolean', schemas.booleanCodec, true, 'BOOLEAN true'],
  ['int8', schemas.int8Codec, -8, 'INT8 -8'],
  ['int16', schemas.int16Codec, -1_600, 'INT16 -1600'],
  ['int32', schemas.int32Codec, -320_000, 'INT32 -320000'],
  ['int64', schemas.int64Codec, 1n - 2n ** 63n, 'INT64 -9223372036854775807'],
  ['float', schemas.floatCodec, 1.5, 'FLOAT 1.5'],
  ['double', schemas.doubleCodec, 0.1, 'DOUBLE 0.1'],
  ['avro', avroCodec(ORDER_DEFINITION), ORDER, '"id": 9007199254740993'],
  ['json', schemas.jsonSchemaCodec(ORDER_DEFINITION), ORDER, '"id":9007199254740993'],
  ['protobuf', protobufCodec(FieldSchema), FIELD],
  ['protobuf-map', protobufCodec(StructSchema), fromJson(StructSchema, { a: true })],
  ['protobuf-native', protobufNativeCodec(FieldSchema), FIELD, 'kind: TYPE_INT64'],
  ['inline', pairs('inline'), { key: -2, value: USER }, '-2=AVRO {"fax": "555"'],
  ['separated', pairs('separated'), { key: -2, value: USER }, '-2=AVRO {"fax": "555"'],
];

test.for(SAMPLES)(
  "%s: Java and a handler read each other's messages, and Java reads the dead letter",
  async ([sample, codec, value, generic], { pulsar, typedJava: java, source }) => {
    await pulsar.admin.createSubscription(source, 's');
    const written = await java('write', source, sample);
    const { receives, publish } = await worker(connect(pulsar), source, codec);
    await receives(value);
    await deadLetterSchema(pulsar, source);

    expect(await java('read', letters(source), sample)).toBe(written);
    await pulsar.admin.createSubscription(`${source}-out`, 'read');
    await publish(`${source}-out`, value);
    expect(await java('read', `${source}-out`, sample)).toBe(written);
    if (generic === undefined) return;
    expect(await java('auto', letters(source), sample)).toContain(generic);
    const automatic = await worker(connect(pulsar), letters(source), auto, { deadLetter: 'skip' });
    await automatic.receives(value === FIELD ? expect.objectContaining({ name: 'id', kind: 'TYPE_INT64' }) : value);
  },
);

test.for(['avro', 'json'] as const)(
  "%s: Java and a handler each read the other's schema version, also after a retry",
  async (type, { pulsar, typedJava: java, source }) => {
    const sample = `${type}-user`;
    await java('register', source, sample);
    await pulsar.admin.createSubscription(source, 'read');
    await pulsar.admin.createSubscription(`${source}-s-RETRY`, 'auto');
    const retries = { retryTopic: true, redelivery: { backoff: fixedBackoff(1_100) } };
    const { receives, publish } = await worker(connect(pulsar), source, RECORD_CODECS[type](NextUser, NAMED), retries);

    await publish(source, { name: 'Bo', age: 40 });
    await java('write', source, sample);

    expect(await java('read', source, sample)).toBe('Bo null');
    await receives({ name: 'Ann', age: null });
    await receives({ name: 'Bo', age: 40 });
    expect(await java('auto', `${source}-s-RETRY`, sample)).toContain(type.toUpperCase());
  },
);

test.for(['avro', 'json'] as const)(
  "%s: Python and a handler read each other's messages across schema versions, and Python reads the dead letter",
  async (type, { pulsar, typedPython: python, source }) => {
    const codec = RECORD_CODECS[type](NextUser.extend({ id: z.bigint() }), { name: 'User' });
    await pulsar.admin.createSubscription(source, 's');
    await pulsar.admin.createSubscription(`${source}-out`, 'read');
    const written = await python('write', source, type);
    const { receives, publish } = await worker(connect(pulsar), source, codec);
    await receives({ id: ORDER.id, name: 'Ann', age: null });
    await publish(`${source}-out`, { id: -ORDER.id, name: 'Bo', age: 40 });

    expect(await python('read', `${source}-out`, type)).toBe('-9007199254740993 Bo None');
    await deadLetterSchema(pulsar, source);
    expect(await python('read', letters(source), type)).toBe(written);
  },
);

/** The Field message with `number` removed and `rank` added. */
function nextField() {
  const file = clone(FileDescriptorProtoSchema, FieldSchema.file.proto);
  const fields = file.messageType.find(({ name }) => name === 'Field')!.field;
  Object.assign(
    fields.find(({ name }) => name === 'number')!,
    { name: 'rank', jsonName: 'rank', number: 99 },
  );
  const imported = (name: string) => FieldSchema.file.dependencies.find(({ proto }) => proto.name === name);
  return createFileRegistry(file, imported).getMessage(FieldSchema.typeName)!;
}
const NEXT_FIELD = {
  sent: { name: 'x', rank: 1 },
  inJava: 'name: "x"',
  received: expect.objectContaining({ name: 'id', rank: 0 }),
};
const NEXT_PAIR = {
  sent: { key: 1, value: { name: 'Bo', age: 4 } },
  inJava: 'Bo null',
  received: { key: -2, value: { name: 'Ann', age: null } },
};

test.for([
  { sample: 'protobuf', codec: protobufCodec(nextField()), ...NEXT_FIELD },
  { sample: 'protobuf-native', codec: protobufNativeCodec(nextField()), ...NEXT_FIELD },
  { sample: 'inline', codec: pairs('inline', NextUser), ...NEXT_PAIR },
  { sample: 'separated', codec: pairs('separated', NextUser), ...NEXT_PAIR },
])(
  "$sample: Java and a handler each read the other's schema version",
  async ({ sample, codec, sent, inJava, received }, { pulsar, typedJava: java, source }) => {
    await pulsar.admin.createSubscription(source, 'read');
    await java('register', source, sample);
    const { receives, publish } = await worker(connect(pulsar), source, codec, { deadLetter: 'skip' });

    await publish(source, sent);
    await java('write', source, sample);

    expect(await java('read', source, sample)).toContain(inJava);
    await receives(received);
  },
);

test.for([
  ['has messages without a schema', bytesCodec, Buffer.from('old'), 'schemaValidationEnforced', false],
  ['enforces another schema', schemas.int8Codec, 1, 'schemaValidationEnforced', true],
  ['has another schema', schemas.int8Codec, 1, 'schemaValidationEnforced', false],
  ['forbids automatic schema updates', bytesCodec, Buffer.from('old'), 'isAllowAutoUpdateSchema', false],
] as const)(
  'an Avro dead letter can still be decoded from a dead letter topic that %s',
  async ([, codec, old, policy, setting], { pulsar, source }) => {
    const deadLetterTopic = await pulsar.admin.newTopicWithPolicy(policy, setting);
    const { publish } = await worker(connect(pulsar), source, avroCodec(User, NAMED), { deadLetterTopic });
    const { receives } = await worker(connect(pulsar), deadLetterTopic, auto, { deadLetter: 'skip' });
    await publish(deadLetterTopic, old, codec);

    await publish(source, USER);

    await receives(USER);
  },
);

test('the dead letters of a handler without a schema codec keep the schema of the source', async ({
  pulsar,
  typedJava: java,
  source,
}) => {
  await worker(connect(pulsar), source, jsonCodec);
  await java('write', source, 'json-user');
  await deadLetterSchema(pulsar, source);

  expect(await java('auto', letters(source), 'json-user')).toMatch(/^JSON .*"Ann"/);
});

test('a worker fails to start if its codec does not match the schema of its source topic or of an output topic', async ({
  pulsar,
  typedJava: java,
  source,
}) => {
  await pulsar.admin.createSubscription(source, 's');
  await java('register', source, 'avro-user');
  const strict = avroCodec(z.object({ name: z.string() }), NAMED);

  await expect(worker(connect(pulsar), source, jsonCodec)).rejects.toThrow('avroCodec() from pulsework/avro');
  await expect(worker(connect(pulsar), source, strict)).rejects.toThrow('pulsar-admin schemas get');
  await expect(worker(connect(pulsar), `${source}-in`, jsonCodec, { publishes: [topic(source)] })).rejects.toThrow(
    /cannot publish to .* avroCodec/,
  );
});

test('the official client reads and writes JSON schemas and writes Avro, but an Avro or int8 handler fails at start', async ({
  pulsar,
  typedJava: java,
  source,
  module,
}) => {
  const transport = (): Transport => official({ serviceUrl: pulsar.serviceUrl, module });
  const { receives, publish } = await worker(transport(), source, schemas.jsonSchemaCodec(User, NAMED));
  await java('write', source, 'json-user');
  await receives(USER);
  await deadLetterSchema(pulsar, source);

  expect(await java('auto', letters(source), 'json-user')).toMatch(/^JSON .*"Ann"/);
  for (const [sample, codec, value] of SAMPLES.filter(([one]) => /^(string|avro|protobuf(-native)?)$/.test(one))) {
    await pulsar.admin.createSubscription(`${source}-${sample}`, 'read');
    const expected = await java('register', `${source}-${sample}`, sample);
    await publish(`${source}-${sample}`, value, codec);
    expect(await java('read', `${source}-${sample}`, sample)).toBe(expected);
  }
  await expect(worker(transport(), source, avroCodec(User, NAMED))).rejects.toThrow("cannot fetch the writer's schema");
  await expect(worker(transport(), source, schemas.int8Codec)).rejects.toThrow('does not support int8 schemas');
});
