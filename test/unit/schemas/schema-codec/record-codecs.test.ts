// Avro and JSON codecs: values, schema resolution and schemas derived from validators.
import * as fc from 'fast-check';
import * as v from 'valibot';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { avroCodec, avroFormat } from '../../../../src/avro.js';
import {
  autoCodec,
  int8Codec,
  int64Codec,
  jsonSchemaCodec,
  keyValueCodec,
  losslessJsonCodec,
  stringCodec,
  type SchemaCodec,
} from '../../../../src/schemas.js';

const NAMED = { name: 'shop.Order' };
const record = (...fields: object[]) => ({ type: 'record', name: 'R', fields });
const single = (type: unknown) => record({ name: 'a', type });
const colors = (symbols: string[], fallback?: string) => ({ type: 'enum', name: 'Color', symbols, default: fallback });
const decimal = (scale: number) => ({ type: 'bytes', logicalType: 'decimal', precision: 30, scale });
const MILLIS = { type: 'long', logicalType: 'timestamp-millis' };

function transfer(value: unknown, writer: SchemaCodec, reader = writer): unknown {
  return reader.pulsar.decoderFor(writer.pulsar.schema)(writer.encode(value));
}

describe.each([
  ['avro', avroCodec],
  ['json', jsonSchemaCodec],
] as const)('the %s codec', (_, codecOf) => {
  it('preserves longs, decimals, dates, bytes and collections', async () => {
    const types = {
      id: 'long',
      price: decimal(2),
      at: MILLIS,
      raw: 'bytes',
      rows: { type: 'array', items: ['null', 'long', 'string', 'double'] },
    };
    const codec = codecOf(record(...Object.entries(types).map(([name, type]) => ({ name, type }))));
    const id = fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n);
    const values = fc.record({
      id,
      price: id.map((whole) => `${whole}.05`),
      at: fc.date({ noInvalidDate: true }),
      raw: fc.uint8Array().map((bytes) => Buffer.from(bytes)),
      rows: fc.array(fc.oneof(fc.constantFrom(null, '12', '~#1', 1.5, 2n ** 60n), fc.string())),
    });

    await fc.assert(
      fc.property(values, (value) => {
        expect(transfer(value, codec)).toEqual(value);
      }),
      { seed: 1 },
    );
  });

  it('round-trips a nested record with a schema derived from Zod', () => {
    const Tree = z.object({
      get children() {
        return z.array(Tree);
      },
    });
    const Order = z.object({
      id: z.bigint(),
      count: z.int(),
      at: z.date().nullable(),
      note: z.string().optional(),
      currency: z.string().nullable().default('EUR'),
      state: z.enum(['in-transit', 'done']),
      prices: z.record(z.string(), z.number()),
      payment: z.discriminatedUnion('by', [
        z.object({ by: z.literal('cash') }),
        z.object({ by: z.literal('card'), last: z.int32() }),
      ]),
      tree: Tree,
    });
    const order = {
      id: 1n,
      count: 2 ** 40,
      at: new Date(5),
      state: 'done',
      prices: { a: 0.5 },
      payment: { by: 'card', last: 4 },
      tree: { children: [{ children: [] }] },
    };

    expect(transfer(order, codecOf(Order, NAMED))).toStrictEqual({ ...order, currency: 'EUR' });
  });

  it.each([
    ['an int as a long', 'int', 'long', 1, 1n],
    ['a long as a double', 'long', ['null', 'double'], 1n, 1],
    ['a present nullable value as required', ['null', 'string'], 'string', 'x', 'x'],
    ['an unknown symbol as the default', colors(['RED', 'TEAL']), colors(['OTHER', 'RED'], 'OTHER'), 'TEAL', 'OTHER'],
    ['a reordered symbol by name', colors(['RED', 'TEAL']), colors(['BLUE', 'RED']), 'RED', 'RED'],
  ])("reads %s when the writer's and reader's schemas differ", (_title, written, read, value, expected) => {
    expect(transfer({ a: value }, codecOf(single(written)), codecOf(single(read)))).toEqual({ a: expected });
  });

  it('reads a renamed field through its alias, and fills a missing field with its default', () => {
    const reader = codecOf(
      record({ name: 'b', aliases: ['a'], type: 'int' }, { name: 'at', type: MILLIS, default: 7 }),
    );

    expect(transfer({ a: 1 }, codecOf(single('int')), reader)).toEqual({ b: 1, at: new Date(7) });
  });

  it('rejects a long that a number field would round', () => {
    const reader = codecOf(z.object({ a: z.int() }), NAMED);

    expect(() => transfer({ a: 2n ** 53n + 1n }, codecOf(single('long')), reader)).toThrow('a is above 2^53');
  });

  it.each([
    ['long', 2 ** 53, 'a must be a 64-bit'],
    ['int', 2 ** 31, 'a must be a 32-bit'],
    [decimal(2), '1.005', 'a must be a decimal'],
    [{ type: 'int', logicalType: 'date' }, '2023-02-30', 'a must be a date'],
    [{ type: 'map', values: 'int' }, new Map([['x', 1]]), 'a must be a plain object'],
    [{ type: 'array', items: 'string' }, ['x', 1], 'a.1 must be a string'],
  ])('throws an error that names the field when a value does not fit the type %j', (type, a, message) => {
    expect(() => codecOf(single(type)).encode({ a })).toThrow(message);
  });
});

it("the Avro codec reads a decimal with the writer's scale, and throws rather than read timestamp-micros as milliseconds", () => {
  const micros = avroCodec(single({ type: 'long', logicalType: 'timestamp-micros' }));

  expect(transfer({ a: '1.25' }, avroCodec(single(decimal(2))), avroCodec(single(decimal(4))))).toEqual({ a: '1.25' });
  expect(() => transfer({ a: 1n }, micros, avroCodec(single(MILLIS)))).toThrow('a is written as timestamp-micros');
});

it('the Avro codec rejects a corrupt array length', () => {
  const codec = avroCodec(single({ type: 'array', items: 'string' }));

  expect(() => codec.decode(Buffer.from('feffffff0f', 'hex'))).toThrow('more items than the payload can hold');
});

it('the Avro schema derived from Zod defines a repeated record type once by name, and omits a randomly generated default', () => {
  const Address = z.object({ zip: z.int32() }).meta({ title: 'Address' });
  const Order = z.object({ from: Address, to: Address, id: z.string().default(() => crypto.randomUUID()) });

  expect(JSON.parse(avroCodec(Order, NAMED).pulsar.schema.definition)).toEqual({
    type: 'record',
    name: 'shop.Order',
    fields: [
      { name: 'from', type: { type: 'record', name: 'shop.Address', fields: [{ name: 'zip', type: 'int' }] } },
      { name: 'to', type: 'shop.Address' },
      { name: 'id', type: ['null', 'string'], default: null },
    ],
  });
});

it.each([
  z.set(z.string()),
  z.any(),
  z.json(),
  z.tuple([z.int()]),
  z.looseObject({}),
  z.object({ 'a-b': z.int() }),
  z.union([z.date(), z.bigint()]),
])('the Avro codec names a field whose type cannot be derived (case %#)', (extra) => {
  expect(() => avroCodec(z.object({ buyer: z.object({ extra }) }), NAMED)).toThrow('payload.buyer.extra');
});

it('the Avro codec derives a type whose id is escaped in JSON Schema', () => {
  const buyer = z.object({ age: z.int32() }).meta({ id: 'shop/~buyer' });
  const codec = avroCodec(z.object({ buyer }), NAMED);

  expect(codec.decode(codec.encode({ buyer: { age: 40 } }))).toEqual({ buyer: { age: 40 } });
});

it('the Avro codec rejects an invalid definition and a validator without JSON Schema', () => {
  expect(() => avroCodec(single('text'))).toThrow('unknown Avro type "text"');
  expect(() => avroCodec(v.object({}) as never, NAMED)).toThrow('does not implement Standard JSON Schema');
});

it('primitive codecs reject values of the wrong size or range', () => {
  expect(() => int8Codec.encode(128)).toThrow('out of range');
  expect(() => int8Codec.encode(1.5)).toThrow('not a valid int8');
  expect(() => int64Codec.decode(new Uint8Array(4))).toThrow('expected 8 bytes');
});

it('autoCodec encodes parsed JSON with a given KeyValue Avro schema, and throws if avroFormat was not passed', () => {
  const typed = keyValueCodec(
    stringCodec,
    avroCodec(record({ name: 'id', type: 'long' }, { name: 'at', type: MILLIS })),
  );
  const json = losslessJsonCodec.decode(
    Buffer.from('{"key":null,"value":{"id":9007199254740993,"at":"1970-01-01T00:00:01Z"}}'),
  );

  expect(transfer(json, autoCodec(avroFormat).codecFor(typed.pulsar.schema), typed)).toEqual({
    key: null,
    value: { id: 2n ** 53n + 1n, at: new Date(1_000) },
  });
  expect(() => autoCodec().codecFor(typed.pulsar.schema)).toThrow('pass avroFormat');
});

it('lossless JSON writes what JSON.stringify writes', () => {
  const value = {
    a: [undefined, NaN, new Date(0)],
    b: undefined,
    'c"': new Set(),
    d: { isLosslessNumber: true },
    e: Buffer.from('x'),
  };

  expect(Buffer.from(losslessJsonCodec.encode(value)).toString()).toBe(JSON.stringify(value));
});

it('a union drops a field that no branch declares, although another branch rejects the value', () => {
  const holding = (name: string, type: unknown) => ({ type: 'record', name, fields: [{ name: 'value', type }] });
  const codec = avroCodec(holding('Reading', [holding('Count', 'int'), holding('Label', 'string')]));

  expect(codec.decode(codec.encode({ value: { value: 1, note: 'extra' } }))).toEqual({ value: { value: 1 } });
});
