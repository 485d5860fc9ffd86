// Schemas that are derived from Valibot validators.
import { toStandardJsonSchema } from '@valibot/to-json-schema';
import * as v from 'valibot';
import { describe, expect, it } from 'vitest';
import { avroCodec } from '../../../../src/avro.js';
import { jsonSchemaCodec } from '../../../../src/schemas.js';

const NAMED = { name: 'shop.Order' };
const payment = v.variant('kind', [
  v.object({ kind: v.literal('card'), n: v.string() }),
  v.object({ kind: v.literal('cash'), n: v.number() }),
]);
const FIELDS: [string, v.GenericSchema, unknown][] = [
  ['a string', v.string(), 'a'],
  ['a number', v.number(), 1.5],
  ['a boolean', v.boolean(), false],
  ['an integer', v.pipe(v.number(), v.integer()), 2 ** 40],
  ['a bigint', v.bigint(), 2n ** 60n],
  ['a bigint default', v.optional(v.bigint(), 5n), undefined],
  ['a date', v.date(), new Date(5)],
  ['a nullable date with a limit', v.nullable(v.pipe(v.date(), v.minValue(new Date(0)))), new Date(5)],
  ['an email address', v.pipe(v.string(), v.email()), 'a@example.com'],
  ['trimmed text', v.pipe(v.string(), v.trim()), ' a '],
  [
    'a custom check',
    v.pipe(
      v.string(),
      v.check((text) => text !== ''),
    ),
    'a',
  ],
  ['a transform', v.pipe(v.string(), v.transform(Number), v.number()), '5'],
  ['a brand', v.pipe(v.string(), v.brand('Id')), 'a'],
  ['a literal', v.literal('v1'), 'v1'],
  ['a union of literals', v.union([v.literal(1), v.literal(2), v.literal(true)]), 2],
  ['a picklist', v.picklist(['NEW', 'PAID']), 'PAID'],
  ['a mixed picklist', v.picklist(['in-stock', 0]), 0],
  ['an enum', v.enum({ Low: 0, High: 1 }), 1],
  ['a variant', payment, { kind: 'cash', n: 1 }],
  ['an optional field', v.optional(v.string()), undefined],
  ['a default', v.optional(v.array(v.string()), ['a']), undefined],
  ['a nullable default', v.optional(v.nullable(v.string()), 'a'), undefined],
  ['a record', v.record(v.string(), v.number()), { a: 1 }],
  ['an array of objects', v.array(v.strictObject({ at: v.date() })), [{ at: new Date(5) }]],
];

describe.each([
  ['Avro', avroCodec],
  ['JSON', jsonSchemaCodec],
])('the %s codec with Valibot', (_, createCodec) => {
  const codecOf = (a: v.GenericSchema) => createCodec(toStandardJsonSchema(v.object({ a })), NAMED);

  it.each(FIELDS)('round-trips %s', (_name, field, a) => {
    const codec = codecOf(field);

    expect(v.parse(field, codec.decode(codec.encode({ a })).a)).toEqual(v.parse(field, a));
  });

  it('lets fallback() replace a symbol that a newer producer added', () => {
    const older = v.fallback(v.picklist(['UNKNOWN']), 'UNKNOWN');
    const newer = codecOf(v.picklist(['UNKNOWN', 'PAID']));

    const read = codecOf(older).pulsar.decoderFor(newer.pulsar.schema)(newer.encode({ a: 'PAID' }));

    expect(v.parse(older, read?.a)).toBe('UNKNOWN');
  });

  it('names a field that has no Avro form', () => {
    expect(() => codecOf(v.set(v.string()))).toThrow('payload.a has no single JSON type');
  });

  it('names the wrapper if it is missing', () => {
    expect(() => createCodec(v.object({}) as never, NAMED)).toThrow('toStandardJsonSchema()');
  });
});
