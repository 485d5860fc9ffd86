// A message keeps its meaning when a codec with another version of the schema reads it.
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { avroCodec } from '../../../../src/avro.js';
import { jsonSchemaCodec, type SchemaCodec } from '../../../../src/schemas.js';

const transfer = (writer: SchemaCodec<never>, reader: SchemaCodec<never>, value: unknown): unknown =>
  reader.pulsar.decoderFor(writer.pulsar.schema)(writer.encode(value as never));

describe.each([
  ['Avro', avroCodec],
  ['JSON', jsonSchemaCodec],
])('the %s codec', (_, createCodec) => {
  const codecOf = (a: z.ZodType) => createCodec(z.object({ a }), { name: 'shop.Order' }) as SchemaCodec<never>;
  const read = (writer: z.ZodType, reader: z.ZodType, a: unknown) =>
    z.object({ a: reader }).parse(transfer(codecOf(writer), codecOf(reader), { a })).a;
  const card = z.object({
    kind: z.literal('card'),
    holder: z.object({ level: z.enum(['GOLD']).nullable() }).optional(),
  });
  const bank = z.object({ kind: z.enum(['sepa', 'wire-transfer']), iban: z.string().optional() });
  const cash = z.object({ kind: z.literal('cash') });
  const note = { note: z.string().optional() };

  it.each([
    ['reordered', z.discriminatedUnion('kind', [bank, card])],
    ['inserted', z.discriminatedUnion('kind', [cash, card, bank])],
    ['reordered and extended', z.discriminatedUnion('kind', [bank.extend(note), card.extend(note)])],
  ])('keeps the fields of each variant after variants are %s', (_name, reader) => {
    for (const value of [
      { kind: 'card', holder: { level: 'GOLD' } },
      { kind: 'sepa', iban: 'DE02' },
    ]) {
      expect(read(z.discriminatedUnion('kind', [card, bank]), reader, value)).toEqual(value);
    }
  });

  it('keeps the fields of reordered variants that have no tag', () => {
    const first = z.strictObject(note);
    const second = z.strictObject({ count: z.int().optional() });

    expect(read(z.union([first, second]), z.union([second, first]), { count: 2 })).toEqual({ count: 2 });
  });

  it('lets catch() replace an enum symbol that a newer producer added', () => {
    const older = z.enum(['UNKNOWN', 'PAID']);
    const newer = z.enum(['UNKNOWN', 'PAID', 'REFUNDED']);

    expect(read(newer, older.catch('UNKNOWN'), 'REFUNDED')).toBe('UNKNOWN');
    expect(read(newer, older.nullable().catch(null), 'REFUNDED')).toBeNull();
    expect(read(z.array(newer), z.array(older.catch('UNKNOWN')), ['REFUNDED', 'PAID'])).toEqual(['UNKNOWN', 'PAID']);
    expect(() => read(newer, older, 'REFUNDED')).toThrow(/^a .*symbol/);
    expect(codecOf(z.array(older.catch('UNKNOWN'))).pulsar.schema).toEqual(codecOf(z.array(older)).pulsar.schema);
  });
});

describe('an Avro definition', () => {
  const record = (name: string, ...fields: object[]) => ({ type: 'record', name, fields });
  const codecOf = (...fields: object[]) => avroCodec<never>(record('R', ...fields));

  it.each([
    [[record('A', { name: 'a', type: 'int' }), record('B', { name: 'b', type: 'int' })], { b: 1 }, { b: 1 }],
    [['int', 'long'], 2 ** 40, 2n ** 40n],
    [[{ type: 'fixed', name: 'F', size: 1 }, 'string'], 'ab', 'ab'],
  ])("reads a union's default as the first branch that it matches (%#)", (type, given, f) => {
    expect(transfer(codecOf(), codecOf({ name: 'f', type, default: given }), {})).toEqual({ f });
  });

  it('ignores logical types that Avro does not define', () => {
    const text = (logicalType: string) => codecOf({ name: 'f', type: { type: 'string', logicalType } });

    expect(transfer(text('char'), text('varchar'), { f: 'x' })).toEqual({ f: 'x' });
  });
});
