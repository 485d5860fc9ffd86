// `publish` accepts bytes in the form that `tail` prints.
import { bytesCodec, defineHandler, success, textCodec, topic, type Codec } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { jsonSchemaCodec, keyValueCodec, stringCodec } from 'pulsework/schemas';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { createJsonEncoder, encodeRejectingUnknownFields } from '../../../src/tools/operations/json-encoder.js';
import { decodeBase64Objects } from '../../../src/schemas/base64-input.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';

let dev: DevBroker;
let topicCount = 0;

beforeAll(async () => void (dev = await startDevBroker()));
afterAll(() => dev.close());

const BYTES = '{"base64":"AP8Q"}';
const record = (types: Readonly<Record<string, unknown>>, name = 'File') => ({
  type: 'record',
  name,
  fields: Object.entries(types).map(([field, type]) => ({ name: field, type })),
});
const avro = (types: Readonly<Record<string, unknown>>): Codec => avroCodec(record(types));
const STRING_MAP = { type: 'map', values: 'string' };

/** Publishes with the declared codec, and then with the schema that this has registered. */
async function publishTwice(codec: Codec, stdin: string) {
  const env = { PULSAR_URL: dev.serviceUrl };
  const name = `bytes-${++topicCount}`;
  const source = topic(name, { codec });
  const config = { handlers: [defineHandler({ name: 'h', source, subscription: 's', handle: () => success() })] };
  const results = [
    await runCli(['publish', name], { env, config, stdin }),
    await runCli(['publish', name], { env, stdin }),
  ];
  const { stdout } = await runCli(['tail', name, '--no-follow', '--json'], { env });
  return { name, errors: results.map(({ stderr }) => stderr), printed: stdout.match(/(?<="payload":).*(?=})/g) };
}

it.each([
  { name: 'a bytes field', codec: avro({ data: 'bytes' }), text: `{"data":${BYTES}}` },
  { name: 'empty bytes', codec: avro({ data: 'bytes' }), text: '{"data":{"base64":""}}' },
  { name: 'a fixed field', codec: avro({ data: { type: 'fixed', name: 'Id', size: 3 } }), text: `{"data":${BYTES}}` },
  { name: 'a union with a string', codec: avro({ data: ['null', 'string', 'bytes'] }), text: `{"data":${BYTES}}` },
  {
    name: 'a union with a record that would drop the field',
    codec: avro({ data: [record({ note: ['null', 'string'] }, 'Note'), 'bytes'] }),
    text: `{"data":${BYTES}}`,
  },
  {
    name: 'a record with bytes in a union with bytes, beside a null',
    codec: avro({ data: ['bytes', record({ inner: 'bytes' }, 'Box')], note: ['null', 'string'] }),
    text: `{"data":{"inner":${BYTES}},"note":null}`,
  },
  {
    name: 'a field beside a union whose map accepts the object',
    codec: avro({ data: 'bytes', tags: ['bytes', STRING_MAP] }),
    text: `{"data":${BYTES},"tags":{"base64":"not bytes"}}`,
  },
  {
    name: 'arrays and maps, beside a large number',
    codec: avro({ id: 'long', parts: { type: 'array', items: { type: 'map', values: 'bytes' } } }),
    text: `{"id":9007199254740993,"parts":[{"base64":${BYTES}}]}`,
  },
  {
    name: 'a field beside a record and a map of the same shape',
    codec: avro({ data: 'bytes', link: record({ base64: 'string' }, 'Link'), tags: STRING_MAP }),
    text: `{"data":${BYTES},"link":${BYTES},"tags":{"base64":"yes"}}`,
  },
  {
    name: 'both parts of a key-value pair',
    codec: keyValueCodec(bytesCodec, avro({ data: 'bytes' })),
    text: `{"key":${BYTES},"value":{"data":${BYTES}}}`,
  },
])('publish accepts what tail prints for $name', async ({ codec, text }) => {
  expect(await publishTwice(codec, text)).toMatchObject({ errors: ['', ''], printed: [text, text] });
});

it('publish writes the bytes of a JSON schema as a base64 string', async () => {
  const { errors, printed } = await publishTwice(jsonSchemaCodec(record({ data: 'bytes' })), `{"data":${BYTES}}`);

  expect(errors).toEqual(['', '']);
  expect(printed).toEqual(['{"data":"AP8Q"}', '{"data":"AP8Q"}']);
});

it('publish stores the object as a map if a union has a branch for it', async () => {
  const text = '{"data":{"base64":"not bytes"}}';

  expect(await publishTwice(avro({ data: ['bytes', STRING_MAP] }), text)).toMatchObject({ printed: [text, text] });
});

it.each([
  { name: 'text that is not base64', type: 'bytes', value: '{"base64":"a b"}', error: 'data must have valid base64' },
  { name: 'bytes in a string field', type: 'string', value: BYTES, error: 'data must be a string' },
  { name: 'bytes of another size', type: { type: 'fixed', name: 'Id', size: 4 }, value: BYTES, error: 'declared size' },
  { name: 'a second property', type: 'bytes', value: '{"base64":"AP8Q","type":"png"}', error: 'data must be' },
])('publish rejects $name', async ({ type, value, error }) => {
  const { errors } = await publishTwice(avro({ data: type }), `{"data":${value}}`);

  expect(errors[0]).toContain(error);
});

it.each<{ name: string; codec: Codec; value: unknown }>([
  { name: 'a string schema', codec: stringCodec, value: { base64: 'AP8Q' } },
  { name: 'a string field', codec: avro({ data: 'string' }), value: { data: { base64: 'AP8Q' } } },
  { name: 'a key-value schema without a pair', codec: keyValueCodec(bytesCodec, stringCodec), value: 'base64' },
  { name: 'a bytes key that is a number', codec: keyValueCodec(bytesCodec, stringCodec), value: { key: 5 } },
])('a value for $name reaches the codec unchanged, so that the codec names the mistake', ({ codec, value }) => {
  expect(decodeBase64Objects(value, codec.pulsar!.schema!)).toEqual(value);
});

it("publish shows a custom codec's error for a value with a base64 field", async () => {
  const encode = () => {
    throw new Error('files need a name');
  };

  const { errors } = await publishTwice({ ...textCodec, encode }, `{"data":${BYTES}}`);

  expect(errors[0]).toContain('files need a name');
});

it("a value without bytes gets a custom codec's error, although the codec's JSON schema is not in Avro's format", async () => {
  const json = jsonSchemaCodec(record({ name: 'string' }));
  const codec: Codec = {
    ...json,
    pulsar: { ...json.pulsar, schema: { type: 'json', definition: '{"type":"object"}' } },
  };

  const encoder = await createJsonEncoder({ codec }, undefined);

  expect(() => encoder.encode('{"name":5}')).toThrow('name must be a string');
});

it('the search for misspelled fields does not look inside bytes', () => {
  const data = Object.assign(Buffer.from([7]), { fileName: 'a.png' });

  const { payload } = encodeRejectingUnknownFields({ data }, avro({ data: 'bytes' }));

  expect([...payload!]).toEqual([2, 7]);
});
