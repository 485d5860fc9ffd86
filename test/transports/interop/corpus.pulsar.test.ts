// Compares what Pulsework reads with what the Java and Python clients read from a corpus that they write.
import { createFileRegistry, fromBinary } from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { afterAll, describe, expect, vi } from 'vitest';
import { avroCodec, avroFormat } from '../../../src/avro.js';
import { toJson } from '../../../src/tools/operations/json-text.js';
import {
  Runtime,
  bytesCodec,
  defineHandler,
  fixedBackoff,
  poison,
  retry,
  success,
  topic,
  type Codec,
} from '../../../src/index.js';
import { DeadLetters, tailTopic } from '../../../src/operations.js';
import { protobufCodec, protobufFormat, protobufNativeCodec } from '../../../src/protobuf.js';
import { autoCodec } from '../../../src/schemas.js';
import { parseLossless } from '../../../src/schemas/lossless-json-codec.js';
import { wire, type WireTransport } from '../../../src/wire.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { EVOLUTIONS } from '../../support/fixtures/avro-evolutions.js';
import { problemLog } from '../../support/problem-log.js';
import {
  buildCorpus,
  javaCorpusPeer,
  pythonCorpusPeer,
  type Corpus,
} from '../../support/servers/real-pulsar/corpus/corpus-peers.js';
import { test as base, needsClient } from '../../support/servers/real-pulsar/integration-test.js';
import type { Peer } from '../../support/servers/real-pulsar/peer.js';

let corpus: Promise<Corpus> | undefined;
const peers: { java?: Promise<Peer>; python?: Promise<Peer> } = {};
afterAll(() => Promise.all(Object.values(peers).map(async (peer) => (await peer).close())));

const test = base.extend<{ clients: { java: Peer; python: Peer }; transport: WireTransport }>({
  clients: async ({ pulsar: { serviceUrl }, skip }, use) => {
    await needsClient('java', skip);
    await needsClient('python', skip);
    peers.java ??= (corpus ??= buildCorpus()).then((built) => javaCorpusPeer(built, serviceUrl));
    peers.python ??= pythonCorpusPeer(serviceUrl);
    await use({ java: await peers.java, python: await peers.python });
  },
  transport: async ({ pulsar: { serviceUrl } }, use) => {
    const transport = wire({ serviceUrl });
    await use(transport);
    await transport.close();
  },
});

const JSON_CLASSES = 'Renamed SnakeCase Inherited Collections Scalars Times FormattedTimes Money Open'.split(' ');
const JAVA_SAMPLES = [
  ...JSON_CLASSES.map((name) => `json ${name}`),
  ...['Renamed', 'Scalars', 'Times', 'Money', 'Events'].map((name) => `avro ${name}`),
  ...['generic Avro', 'proto2', 'proto3', 'proto3 well-known types', 'inline pair'],
  ...['JSON', 'JSON with numeric decimals', 'JSON pair', 'Avro pair'].map((name) => `Connect ${name}`),
  ...['date', 'time', 'timestamp', 'instant', 'local-date', 'local-time', 'local-date-time'],
];
const SAMPLES = [
  ...JAVA_SAMPLES.map((sample) => ['java', sample] as const),
  ...['avro', 'json'].map((sample) => ['python', sample] as const),
];

/**
 * The common form of what the clients read. Java's JSON tree omits null fields and holds decimals as doubles, so numbers are
 * compared as doubles unless they are integers. The comparison of the stored bytes covers the other digits.
 */
function comparable(value: unknown): unknown {
  if (typeof value === 'string') {
    return /^-?\d+(\.\d+)?$/.test(value) ? comparable(parseLossless(value.replace(/^0+\B/, ''))) : value;
  }
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(comparable);
  if ('base64' in value) return comparable(value.base64);
  return new Map(Object.entries(value).flatMap(([name, field]) => (field === null ? [] : [[name, comparable(field)]])));
}
const ours = (value: unknown): unknown => comparable(parseLossless(toJson(value)));
const theirs = (text: unknown): unknown => comparable(parseLossless(text as string));

/** Java's JSON tree does not say which of two records with the same fields a union holds. */
function withBranchNames(sample: string, text: string): string {
  return sample === 'avro Events' ? text.replace('"event":{', '"event":{"$type":"JacksonClasses.Deleted",') : text;
}

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

/** Only JSON's white space and escapes may change in an edit. */
function storedForm(payload: unknown): unknown {
  const bytes = Buffer.from(payload as Uint8Array);
  const text = bytes.toString('latin1').replaceAll('good', 'bad1');
  return text.startsWith('{') ? parseLossless(Buffer.from(text, 'latin1').toString(), true) : text;
}

describe.concurrent('a sample message with a schema', () => {
  test.for(SAMPLES)(
    'written by %s as %s decodes to the same values in a handler, in tail and as a dead letter, and can be edited and redriven',
    async ([writer, sample], { pulsar, clients, transport }) => {
      const source = pulsar.newTopic('corpus');
      const ask = (command: string, name = source) => clients[writer].request(command, { topic: name, sample });
      const tail = (codec?: Codec) =>
        all(tailTopic({ transport, topic: source, from: 'earliest', follow: false, codec }));
      const seen: unknown[] = [];
      const handlers = [
        defineHandler({
          name: 'corpus',
          source: topic(source, { codec: autoCodec(avroFormat, protobufFormat) }),
          subscription: 's',
          handle: ({ payload }) => (seen.push(payload) === 1 ? poison('rejected') : success()),
        }),
      ];
      const { logger, problems } = problemLog();
      const runtime = await Runtime.start({ transport: wire({ serviceUrl: pulsar.serviceUrl }), handlers, logger });
      try {
        await pulsar.admin.createSubscription(source, 'retains');
        await ask('write');
        const read = await ask('read');
        await vi.waitFor(
          async () => expect((await pulsar.admin.stats(source)).subscriptions['s']?.msgBacklog).toBe(0),
          60_000,
        );
        const letters = new DeadLetters({ transport, handlers, logger });
        const [letter] = await all(letters.list({}));
        const expected = theirs(withBranchNames(sample, read as string));

        expect(seen.map(ours), problems()).toEqual([expected]);
        expect(ours((await tail())[0]?.payload)).toEqual(expected);
        expect(ours(letter?.payload)).toEqual(expected);
        expect(await ask('read', `${source}-s-DLQ`)).toBe(read);

        // Like an operator, who edits the output of the command.
        const edit = (text: string): string => text.replaceAll('bad1', 'good');
        await letters.redrive({
          ids: [letter!.id],
          via: 'source',
          payload: parseLossless(edit(toJson(letter?.payload)), true),
        });
        await vi.waitFor(() => expect(seen).toHaveLength(2), 60_000);
        const [original, edited] = await tail(bytesCodec);

        expect(toJson(seen[1])).toBe(edit(toJson(seen[0])));
        expect(await ask('read')).toBe(edit(read as string));
        expect(storedForm(edited?.payload)).toEqual(storedForm(original?.payload));
      } finally {
        await runtime.close();
      }
    },
  );
});

test.for(EVOLUTIONS)(
  'avroCodec resolves writer and reader schemas as Java and Python do: $title',
  async ({ writer, reader, value, differsInPython }, { clients }) => {
    const bytes = (await clients.java.request('encode', { writer, value })) as string;
    const resolve = (client: Peer) =>
      client.request('resolve', { writer, reader, bytes }).then(theirs, () => 'rejected');
    const decode = async () =>
      avroCodec(reader).pulsar.decoderFor({ type: 'avro', definition: writer })(Buffer.from(bytes, 'base64'));

    const read = await decode().then(ours, () => 'rejected');

    expect(read).toEqual(await resolve(clients.java));
    if (differsInPython === undefined) expect(read).toEqual(await resolve(clients.python));
  },
);

test.for([
  ['proto3', 'shop.v1.Order', protobufNativeCodec],
  ['proto3 well-known types', 'shop.v1.Audit', protobufNativeCodec],
  ['proto2', 'legacy.Shipment', protobufNativeCodec],
  ['proto3 without native schema', 'shop.v1.Order', protobufCodec],
] as const)(
  'a codec publishes with the schema that Java registered, if new versions are forbidden: %s',
  async ([sample, name, codecOf], { pulsar, clients, transport }) => {
    const source = await pulsar.admin.newTopicWithPolicy('isAllowAutoUpdateSchema', true);
    await pulsar.admin.createSubscription(source, 'retains');
    await clients.java.request('write', { topic: source, sample });
    await pulsar.admin.call(
      'POST',
      `/namespaces/${source.split('/').slice(2, 4).join('/')}/isAllowAutoUpdateSchema`,
      false,
    );
    await pulsar.admin.unload(source);
    const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, (await corpus!).descriptors));
    const codec = codecOf(registry.getMessage(name)!);
    const tail = () => all(tailTopic({ transport, topic: source, from: 'earliest', follow: false, codec }));
    const [original] = await tail();

    const publisher = await transport.client.publisher(source, { schema: codec.pulsar.schema });
    await publisher.publish({ payload: codec.encode(original?.payload as never), properties: {} });

    expect((await tail()).map(({ payload }) => payload)).toEqual([original?.payload, original?.payload]);
    const other = codecOf(registry.getMessage('shop.v1.Money')!).pulsar.schema;
    await expect(transport.publisher(source, { schema: other })).rejects.toMatchObject({ code: 'SCHEMA_INCOMPATIBLE' });
  },
);

test('a Kafka Connect Avro message still decodes after passing through a retry topic that already has its schema', async ({
  pulsar,
  clients,
  transport,
}) => {
  const source = pulsar.newTopic();
  await pulsar.admin.createSubscription(source, 's');
  await clients.java.request('write', { topic: source, sample: 'Connect Avro' });
  const codec = avroCodec<{ price: string }>((await transport.schemaOf(source))!.definition);
  await transport.publisher(`${source}-s-RETRY`, { schema: codec.pulsar.schema });
  const prices: string[] = [];
  const handler = defineHandler({
    name: 'prices',
    source: topic(source, { codec }),
    subscription: 's',
    retryTopic: true,
    redelivery: { backoff: fixedBackoff(1_100) },
    handle: ({ payload }) => (prices.push(payload.price) === 1 ? retry('later') : success()),
  });
  closedAfterTest(await Runtime.start({ transport, handlers: [handler], logger: problemLog().logger }));

  await vi.waitFor(() => expect(prices).toEqual(['19.90', '19.90']), 60_000);
});
