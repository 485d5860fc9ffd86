// Valid payloads that grow in one way: a long value, many items, many keys or depth.
import { create, fromJson, type DescMessage, type JsonValue, type MessageInitShape } from '@bufbuild/protobuf';
import { DescriptorProtoSchema, FieldMaskSchema, StructSchema, ValueSchema } from '@bufbuild/protobuf/wkt';
import { avroCodec, avroFormat } from '../../src/avro.js';
import { jsonCodec, type Codec } from '../../src/index.js';
import { protobufFormat, protobufNativeCodec } from '../../src/protobuf.js';
import { autoCodec, jsonSchemaCodec, keyValueCodec, losslessJsonCodec, stringCodec } from '../../src/schemas.js';

interface Shape {
  readonly name: string;
  /** The base number of characters, items or levels. */
  readonly size: number;
  readonly codecs: Readonly<Record<string, Pick<Codec, 'decode'>>>;
  build(size: number): Uint8Array;
}

const LONG = 100_000;
const MANY = 500;
const DEEP = 30;
/** The Protobuf library rejects more than 100 nested messages, and each level here has two. */
const PROTOBUF_DEEP = 4;
const auto = autoCodec(avroFormat, protobufFormat);

const record = (name: string, fields: object) => ({
  type: 'record',
  name,
  fields: Object.entries(fields).map(([field, type]: [string, unknown]) => ({ name: field, type })),
});
const array = (items: unknown) => ({ type: 'array', items });
const map = (values: unknown) => ({ type: 'map', values });
const times = <T>(length: number, item: (index: number) => T): T[] => Array.from({ length }, (_, index) => item(index));
const nest = (depth: number, leaf: object, wrap: (inner: object) => object): object =>
  depth === 0 ? leaf : wrap(nest(depth - 1, leaf, wrap));

const garbledText = (length: number) => 'Jos\uFFFD '.repeat(length / 5);
const garbledNames = (count: number) => times(count, (index) => `Jos\uFFFD Garcia ${index}`);
const garbledKeys = (count: number) => Object.fromEntries(garbledNames(count).map((name) => [name, 1]));
const filter = (depth: number) => nest(depth, { id: 7 }, (left) => ({ left, right: { id: 7 }, undeclared: true }));
const chain = (depth: number) => nest(depth, { next: null }, (next) => ({ next, id: 1, undeclared: true }));

const FILTER = [record('Term', { id: 'int' }), record('And', { left: ['Term', 'And'], right: ['Term', 'And'] })];
const DECIMAL = { type: 'bytes', logicalType: 'decimal', precision: 20, scale: 2 };
/** A recursive union whose second record has these fields. */
const chainWithRival = (fields: object) => record('Link', { next: ['null', 'Link', record('Rival', fields)] });

function jsonText(name: string, size: number, type: unknown, text: (size: number) => string): Shape {
  const codec = jsonSchemaCodec(record('Root', { value: type }));
  const codecs = { 'JSON schema': codec, 'auto JSON': auto.codecFor(codec.pulsar.schema) };
  return { name, size, codecs, build: (count) => Buffer.from(`{"value":${text(count)}}`) };
}

function json(name: string, size: number, type: unknown, value: (size: number) => unknown): Shape {
  return jsonText(name, size, type, (count) => JSON.stringify(value(count)));
}

/** `autoCodec` reads Avro with the same code as `avroCodec`. */
function avroAndJson(name: string, size: number, type: unknown, value: (size: number) => unknown): Shape[] {
  const avro = avroCodec(record('Root', { value: type }));
  const pair = keyValueCodec(stringCodec, avro);
  const plain = { JSON: jsonCodec, 'lossless JSON': losslessJsonCodec };
  return [
    { name, size, codecs: { Avro: avro }, build: (count) => avro.encode({ value: value(count) }) },
    {
      name,
      size,
      codecs: { KeyValue: pair },
      build: (count) => pair.encode({ key: 'k', value: { value: value(count) } }),
    },
    // The large integer makes the lossless codec read the digits of numbers.
    { name, size, codecs: plain, build: (count) => losslessJsonCodec.encode([2n ** 60n, value(count)]) },
    json(name, size, type, value),
  ];
}

function protobuf(name: string, size: number, type: DescMessage, value: (size: number) => object): Shape {
  const codec = protobufNativeCodec(type);
  const codecs = { Protobuf: codec, 'auto Protobuf': auto.codecFor(codec.pulsar.schema) };
  return {
    name,
    size,
    codecs,
    build: (count) => codec.encode(create(type, value(count) as MessageInitShape<DescMessage>)),
  };
}

function reorderedAvro(): Shape {
  const writer = avroCodec(record('Root', { names: array('string'), title: 'string' }));
  const reader = avroCodec(record('Root', { title: 'string', names: array('string') }));
  return {
    name: 'many items in reordered fields',
    size: MANY,
    codecs: { Avro: { decode: reader.pulsar.decoderFor(writer.pulsar.schema) } },
    build: (count) => writer.encode({ names: garbledNames(count), title: 'Caf\uFFFD' }),
  };
}

/** This converts between binary and decimal, so it is not linear. */
function longAvroDecimal(): Shape {
  const codec = avroCodec(record('Root', { value: { ...DECIMAL, precision: 2 * LONG } }));
  return {
    name: 'long decimal',
    size: LONG / 10,
    codecs: { Avro: codec },
    build: (size) => codec.encode({ value: '7'.repeat(size) }),
  };
}

/** Only `autoCodec` reads a value that does not fit its type. */
function textInTimeField(): Shape {
  const { schema } = jsonSchemaCodec(record('Root', { at: { type: 'long', logicalType: 'timestamp-millis' } })).pulsar;
  const codecs = { 'auto JSON': auto.codecFor(schema) };
  return {
    name: 'long text as a time',
    size: LONG,
    codecs,
    build: (size) => jsonCodec.encode({ at: 'T'.repeat(size) }),
  };
}

export const SHAPES: readonly Shape[] = [
  { name: 'long text', size: LONG, codecs: { string: stringCodec }, build: (size) => Buffer.from(garbledText(size)) },
  ...avroAndJson('long text', LONG, 'string', garbledText),
  ...avroAndJson('many items', MANY, array('string'), garbledNames),
  ...avroAndJson('many keys', MANY, map('int'), garbledKeys),
  ...avroAndJson('deep union', DEEP, FILTER, filter),
  reorderedAvro(),
  longAvroDecimal(),
  jsonText('long fraction', LONG, ['double', 'string'], (size) => `1.${'0'.repeat(size)}1`),
  jsonText('long decimal', LONG, DECIMAL, (size) => `1.${'0'.repeat(size)}`),
  // `autoCodec` returns a bigint here. V8 converts between decimal and binary in more than linear time.
  jsonText('long integer', LONG / 10, ['long', 'string'], (size) => '7'.repeat(size)),
  textInTimeField(),
  json('many unions', MANY, array(FILTER), (size) => times(size, () => ({ id: 7, undeclared: true }))),
  json('many undeclared keys', MANY, [record('Named', { name: 'string' }), map('int')], (size) => ({
    name: 'a',
    ...garbledKeys(size),
  })),
  jsonText(
    'many numbers in plain JSON',
    MANY,
    record('java.lang.Object', {}),
    (size) => `["${'~#'.repeat(size)}"${',9007199254740993'.repeat(size)}]`,
  ),
  json('deep union or list', DEEP, chainWithRival({ next: ['null', 'Rival'] }), chain),
  json('deep union or plain JSON', DEEP, chainWithRival({ next: record('java.lang.Object', {}), more: 'int' }), chain),
  json(
    'deep union with a rejected branch',
    DEEP,
    chainWithRival({ next: ['null', 'Link', 'Rival'], more: 'int' }),
    chain,
  ),
  protobuf('long text', LONG, DescriptorProtoSchema, (size) => ({ name: garbledText(size) })),
  protobuf('many items', MANY, FieldMaskSchema, (size) => ({ paths: garbledNames(size) })),
  protobuf('many keys', MANY, StructSchema, (size) => fromJson(StructSchema, garbledKeys(size))),
  protobuf('deep union', PROTOBUF_DEEP, ValueSchema, (size) =>
    fromJson(ValueSchema, nest(size, [], (inner) => [inner, 1, 2, 3]) as JsonValue),
  ),
  protobuf('deep value without a JSON form', PROTOBUF_DEEP, ValueSchema, (size) =>
    nest(size, { kind: { case: 'numberValue', value: NaN } }, (inner) => ({
      kind: { case: 'listValue', value: { values: [...times(20, (index) => fromJson(ValueSchema, index)), inner] } },
    })),
  ),
];
