// Checks the guide's table of the official client's limitations against the transport.
import { EmptySchema } from '@bufbuild/protobuf/wkt';
import {
  Runtime,
  defineHandler,
  success,
  table,
  topic,
  type Capability,
  type Codec,
  type RuntimeOptions,
} from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { protobufCodec, protobufNativeCodec } from 'pulsework/protobuf';
import { pulsar } from 'pulsework/pulsar';
import * as schemas from 'pulsework/schemas';
import { expect, it } from 'vitest';
import { codeSpans, sectionOf, tableRows } from './markdown.js';

// The transport does not connect before its first use.
const official = pulsar({ serviceUrl: 'pulsar://127.0.0.1:1' });
const rows = tableRows(sectionOf('docs/guides/integrations/official-client.md', 'Limits'));
const cellOf = (area: string): string => rows.find(([first]) => first === area)?.[1] ?? `no row "${area}"`;

/** How the table names each capability. A new capability fails to compile here. */
const TEXT_BY_CAPABILITY: Readonly<Record<Capability, string>> = {
  'ack-receipts': 'confirmed acknowledgements',
  'cumulative-ack': 'cumulative acknowledgements',
  'redelivery-count': 'redelivery count',
  'delayed-delivery': 'delayed delivery',
  'flow-pause': 'prefetch during a pause',
  'pattern-subscriptions': 'topic patterns',
  transactions: '`transactional`',
  'ordered-negative-ack': '`orderedNegativeAck',
};

it.each(Object.entries(TEXT_BY_CAPABILITY))('the table lists %s only if the client lacks it', (capability, text) => {
  const isListed = rows.flat().join().toLowerCase().includes(text.toLowerCase());

  expect(isListed).toBe(!official.capabilities.has(capability as Capability));
});

const definition = { type: 'record', name: 'Order', fields: [] };
const CODECS = {
  ...(Object.fromEntries(Object.entries(schemas).filter(([, value]) => typeof value === 'object')) as Record<
    string,
    Codec
  >),
  autoCodec: schemas.autoCodec(),
  avroCodec: avroCodec(definition),
  jsonSchemaCodec: schemas.jsonSchemaCodec(definition),
  keyValueCodec: schemas.keyValueCodec(schemas.stringCodec, schemas.stringCodec),
  protobufCodec: protobufCodec(EmptySchema),
  protobufNativeCodec: protobufNativeCodec(EmptySchema),
};

it('the table lists the codecs that the client cannot declare or read', () => {
  const namesWhere = (isRejected: (codec: Codec) => boolean): string[] =>
    Object.entries<Codec>(CODECS).flatMap(([name, codec]) => (isRejected(codec) ? name : []));
  const isUndeclarable = ({ pulsar: binding }: Codec): boolean =>
    binding?.schema !== undefined && !official.supportsSchema(binding.schema);
  const unreadable = namesWhere((codec) => !isUndeclarable(codec) && codec.pulsar?.needsWriterSchema === true);

  expect(Object.keys(CODECS)).toEqual(expect.arrayContaining(Object.keys(schemas)));
  expect(official).not.toHaveProperty('schemaOf');
  expect(codeSpans(cellOf('Codecs')).sort()).toEqual(namesWhere(isUndeclarable).sort());
  expect(codeSpans(cellOf('Codecs of a source')).sort()).toEqual(unreadable.sort());
});

it('the table lists the producer and consumer options that the client rejects', () => {
  const everyOption = new Proxy({}, { get: () => true });
  const rejected = official.unsupportedOptions(everyOption).map((problem) => /"(\w+)"/.exec(problem)?.[1]);

  expect(codeSpans(cellOf('Producer and consumer options'))).toEqual(rejected);
});

const source = topic('prices');
const broadcast = defineHandler({ name: 'h', source, subscription: 's', type: 'broadcast', handle: () => success() });

it.each<{ name: string; options: Partial<RuntimeOptions>; remedy: string }>([
  { name: 'status', options: { status: true }, remedy: 'change "status: true" to "status: false"' },
  { name: 'tables', options: { tables: [table(source)] }, remedy: 'remove the line "tables"' },
  { name: "type: 'broadcast'", options: { handlers: [broadcast] }, remedy: 'remove the handler' },
])('the table lists $name, and the error says what to change', async ({ name, options, remedy }) => {
  const transport = pulsar({ serviceUrl: 'pulsar://127.0.0.1:1' });

  const starting = Runtime.start({ transport, handlers: [], ...options });

  await expect(starting).rejects.toThrow(remedy);
  await expect(starting).rejects.toThrow('pass "readers: wireFromEnv()" to pulsar()');
  expect(codeSpans(cellOf('Without `readers`'))).toContain(name);
});
