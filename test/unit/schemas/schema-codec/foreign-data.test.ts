// Values that other clients write although their schema says otherwise, and edits that must leave them alone.
import { create, toBinary } from '@bufbuild/protobuf';
import { OptionSchema, StructSchema, TypeSchema } from '@bufbuild/protobuf/wkt';
import { describe, expect, it } from 'vitest';
import { avroCodec } from '../../../../src/avro.js';
import { protobufFormat, protobufNativeCodec } from '../../../../src/protobuf.js';
import {
  autoCodec,
  jsonSchemaCodec,
  keyValueCodec,
  losslessJsonCodec,
  stringCodec,
  type SchemaCodec,
} from '../../../../src/schemas.js';
import { editJson } from '../../../../src/schemas/json-edit.js';
import { jsonFormatWithoutDefaults } from '../../../../src/schemas/json-schema-codec.js';
import { parseLossless } from '../../../../src/schemas/lossless-json-codec.js';

const record = (name: string, fields: Record<string, unknown>) => ({
  type: 'record',
  name,
  fields: Object.entries(fields).map(([field, type]) => ({ name: field, type })),
});
const jsonSchema = (type: unknown) => ({ type: 'json', definition: JSON.stringify(record('R', { a: type })) });
const MILLIS = { type: 'long', logicalType: 'timestamp-millis' };
const DATE = { type: 'int', logicalType: 'date' };
const DECIMAL = { type: 'bytes', logicalType: 'decimal', precision: 30, scale: 2 };
const CONNECT_DECIMAL = { ...DECIMAL, 'connect.name': 'org.apache.kafka.connect.data.Decimal' };
const STATE = { type: 'enum', name: 'State', symbols: ['PAID'], default: 'PAID' };

function edited(codec: SchemaCodec, payload: Uint8Array, change: (shown: never) => unknown): Buffer {
  const shown = codec.decode(payload);
  return Buffer.from(codec.edit!({ payload }, shown, change(shown as never)).payload!);
}

it.each([
  ['long', '5', 5n],
  ['long', '"007"', '007'],
  ['string', '5', 5],
  ['double', '9007199254740993', 9_007_199_254_740_993n],
  ['int', '12345678901234567890.12', '12345678901234567890.12'],
  ['bytes', '"not base64"', 'not base64'],
  [STATE, '"open"', 'open'],
  [MILLIS, '1740824130.000000000', new Date('2025-03-01T10:15:30Z')],
  [MILLIS, '"2025-03-01 10:15"', '2025-03-01 10:15'],
  [MILLIS, '9223372036854775807', 2n ** 63n - 1n],
  [DECIMAL, '19.999', 19.999],
  [CONNECT_DECIMAL, '"1234"', '-26588.24'],
  [{ type: 'string', 'java-class': 'java.math.BigDecimal' }, '19.90', '19.90'],
])('autoCodec converts a JSON field of type %j with the value %s only if the value fits the type', (type, json, a) => {
  expect(
    autoCodec()
      .codecFor(jsonSchema(type))
      .decode(Buffer.from(`{"a":${json}}`)),
  ).toStrictEqual({ a });
});

it('lossless JSON reads the key __proto__ as a property', () => {
  const value = losslessJsonCodec.decode(
    Buffer.from('{"\\u005f_proto__" : {"id":9007199254740993},"b":"\\":"}'),
  ) as object;

  expect(Object.entries(value)).toEqual([
    ['__proto__', { id: 9_007_199_254_740_993n }],
    ['b', '":'],
  ]);
  expect(Object.getPrototypeOf(value)).toBe(Object.prototype);
});

it.each([
  ['2', '19.90'],
  [-1, Buffer.from([7, 198])],
])('avroCodec decodes a decimal whose schema has the non-standard scale %j without throwing', (scale, a) => {
  expect(avroCodec(record('R', { a: { ...DECIMAL, scale } })).decode(Buffer.from([4, 7, 198]))).toEqual({ a });
});

it.each(['1e16', '1e+22', '6.02e23', '1.50'])('editing an Avro payload can set a double field to %s', (text) => {
  const codec = avroCodec(record('R', { a: 'double' }));
  const payload = edited(codec, codec.encode({ a: 1 }), () => parseLossless(`{"a":${text}}`, true));

  expect(codec.decode(payload)).toEqual({ a: Number(text) });
});

describe('an edit of a JSON message payload', () => {
  const edit = (type: unknown, stored: string, json: string): string =>
    edited(jsonFormatWithoutDefaults(jsonSchema(type))!, Buffer.from(`{"a":${stored}}`), () =>
      parseLossless(`{"a":${json}}`, true),
    ).toString();

  it.each([
    [MILLIS, '1740824130.000000000', '"2025-03-02T00:00:00Z"', '"2025-03-02T00:00:00.000Z"'],
    [MILLIS, '1740824130.000000000', '1740824130', '1740824130.000000000'],
    [DATE, '[2025,3,1]', '"2025-03-02"', '"2025-03-02"'],
    [{ ...DATE, 'connect.name': 'Date' }, '20148', '"2025-03-02"', '20149'],
    [DECIMAL, '1.00', '12345678901234567890.12', '12345678901234567890.12'],
    [CONNECT_DECIMAL, '"1234"', '"19.90"', '"B8Y="'],
    [{ type: 'array', items: ['null', 'double'] }, '[null,1.50]', '[1.5,null]', '[1.50,null]'],
    [STATE, '"paid"', '"open"', '"open"'],
    [{ type: 'array', items: MILLIS }, '[1.000000001,2.000000002]', '["1970-01-01T00:00:02.000Z"]', '[2.000000002]'],
  ])(
    "that changes a field of type %j from %s to %s writes the value in a format that the topic's consumers can read",
    (type, stored, json, written) => {
      expect(edit(type, stored, json)).toBe(`{"a":${written}}`);
    },
  );

  it.each([
    ['int', '1', '"x"', 'a must be a 32-bit integer'],
    [['null', record('B', { id: 'int' })], 'null', '{"idd":1}', 'has no field "a.idd"'],
    [['null', record('B', { id: 'int' })], 'null', '{}', 'a.id must be a 32-bit integer'],
    [record('B', { id: 'int' }), '{"id":1}', '{"id":1,"constructor":2}', 'has no field "a.constructor"'],
    [record('B', { id: 'int' }), '{"id":1}', '{}', 'a.id must be a 32-bit integer'],
  ])('is rejected if the new value does not match the field type %j', (type, stored, json, message) => {
    expect(() => edit(type, stored, json)).toThrow(message);
  });

  it('keeps the digits of a moved array item whose keys were sorted', () => {
    const lines = { type: 'array', items: record('Line', { price: 'double', id: 'int' }) };
    const stored = '[{"price":1.10,"id":1},{"price":2.20,"id":2}]';

    expect(edit(lines, stored, '[{"id":2,"price":2.2}]')).toBe('{"a":[{"price":2.20,"id":2}]}');
  });

  it('keeps the digits of untouched numbers in a payload without a schema', () => {
    const stored = Buffer.from('{"n":1,"price":19.90,"total":12345678901234567890.12}');
    const shown = losslessJsonCodec.decode(stored) as object;

    expect(Buffer.from(editJson(stored, shown, { ...shown, n: 2 })).toString()).toBe(
      stored.toString().replace('1', '2'),
    );
  });
});

describe('an edit of an Avro message payload', () => {
  const events = [record('Created', { id: 'int' }), record('Deleted', { id: 'int' })];
  const codec = avroCodec(record('R', { events: { type: 'array', items: events }, raw: ['null', 'bytes'] }), {
    namedUnions: false,
  });
  /** Created 1, Deleted 2, Deleted 3, and null. */
  const stored = Buffer.from([6, 0, 2, 2, 4, 2, 6, 0, 0]);

  it('preserves the union branch of moved and changed array items, and accepts bytes as { base64 }', () => {
    const payload = edited(codec, stored, () => ({
      events: [{ id: 3 }, { id: 1 }, { id: 4 }],
      raw: { base64: '/w==' },
    }));

    expect([...payload]).toEqual([6, 2, 6, 0, 2, 2, 8, 0, 2, 2, 255]);
  });

  it.each([record('Note', { text: ['null', 'string'] }), { type: 'map', values: 'string' }])(
    'rejects a number in place of a $type',
    (type) => {
      const notes = avroCodec(record('R', { note: type }));
      const payload = notes.encode({ note: { text: 'fragile' } });

      expect(() => edited(notes, payload, () => ({ note: 5 }))).toThrow('note must be a plain object');
    },
  );

  it('rejects a misspelled field', () => {
    expect(() => edited(codec, stored, () => ({ events: [{ idd: 1 }] }))).toThrow('has no field "events.0.idd"');
  });
});

it('editing a KeyValue message can change its key and leave its payload bytes unchanged', () => {
  const codec = keyValueCodec(stringCodec, jsonSchemaCodec(record('R', { a: 'double' })), { encoding: 'separated' });
  const original = { key: 'old', payload: Buffer.from('{"a":1.0}') };

  const { key, payload } = codec.edit!(original, { key: 'old', value: { a: 1 } }, { key: 'new', value: { a: 1 } });

  expect([Buffer.from(key!).toString(), payload]).toEqual(['new', original.payload]);
});

it('an edit of a KeyValue message is rejected if it is not a pair', () => {
  const codec = keyValueCodec(stringCodec, stringCodec);
  const pair = { key: 'a', value: 'b' };

  expect(() => codec.edit!({ payload: codec.encode(pair) }, pair, 5)).toThrow('an object with a key and a value');
});

it('an edit of a Protobuf Struct changes and removes its entries', () => {
  const codec = protobufFormat(protobufNativeCodec(StructSchema).pulsar.schema)!;

  const payload = edited(codec, codec.encode({ cents: 1, note: 'a' }), () => ({ cents: 2 }));

  expect(codec.decode(payload)).toEqual({ cents: 2 });
});

it('an edit that replaces a Protobuf message with a number is rejected', () => {
  const codec = protobufFormat(protobufNativeCodec(TypeSchema).pulsar.schema)!;

  expect(() => edited(codec, codec.encode({ name: 'a' }), () => 5)).toThrow('cannot decode message');
});

it('a Protobuf Any of an unknown type is decoded as base64 bytes, and is unchanged when a sibling field is edited', () => {
  const codec = protobufFormat(protobufNativeCodec(TypeSchema).pulsar.schema)!;
  const value = { typeUrl: 'example.com/Unknown', value: Uint8Array.from([8, 1]) };
  const typeWith = (name: string) =>
    toBinary(TypeSchema, create(TypeSchema, { options: [create(OptionSchema, { name, value })] }));
  const option = { name: 'a', value: { typeUrl: 'example.com/Unknown', value: 'CAE=' } };

  expect(codec.decode(typeWith('a'))).toMatchObject({ options: [option] });
  expect(edited(codec, typeWith('a'), (shown: object) => ({ ...shown, options: [{ ...option, name: 'b' }] }))).toEqual(
    Buffer.from(typeWith('b')),
  );
});
