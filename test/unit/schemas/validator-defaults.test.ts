// A missing nullable field gets the default that its Zod validator would give it.
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { avroCodec } from '../../../src/avro.js';
import { jsonSchemaCodec } from '../../../src/schemas.js';

const NAMED = { name: 'shop.Order' };

const isFilled = (text: string): Promise<boolean> => Promise.resolve(text !== '');

describe.each([
  ['Avro', avroCodec],
  ['JSON', jsonSchemaCodec],
])('the %s codec', (_, createCodec) => {
  const codecOf = (a: z.ZodType) => createCodec(z.object({ a }) as z.ZodType<{ a?: unknown }, { a?: unknown }>, NAMED);
  const older = createCodec(z.object({}), NAMED);
  const readOlder = (codec: ReturnType<typeof codecOf>) =>
    codec.pulsar.decoderFor(older.pulsar.schema)(older.encode({}));

  it('writes null for an item whose default exceeds 64 bits, if the validator reads null as that default', () => {
    const huge = 2n ** 70n;
    const orHuge = (value: bigint | null) => value ?? huge;
    const nullable = z.bigint().nullable();

    for (const item of [
      nullable.default(huge).transform(orHuge),
      nullable.prefault(huge).transform(orHuge),
      nullable.transform(orHuge).default(huge),
    ]) {
      const codec = codecOf(z.array(item));
      expect(z.array(item).parse(codec.decode(codec.encode({ a: [undefined, 1n] })).a)).toEqual([huge, 1n]);
    }
  });

  it('generates a default for each message that it writes or reads without the field', () => {
    let next = 0;
    const codec = codecOf(
      z
        .string()
        .nullable()
        .default(() => `id-${next++}`),
    );
    next = 10;

    expect([
      codec.decode(codec.encode({})),
      codec.decode(codec.encode({})),
      readOlder(codec),
      readOlder(codec),
    ]).toEqual([{ a: 'id-10' }, { a: 'id-11' }, { a: 'id-12' }, { a: 'id-13' }]);
  });

  it.each([
    [
      'a bigint',
      z
        .bigint()
        .nullable()
        .default(2n ** 60n + 1n),
      2n ** 60n + 1n,
      ['null', 'long'],
      null,
    ],
    ['a prefault', z.bigint().nullish().prefault(5n).describe('Count'), 5n, ['null', 'long'], null],
    ['a union', z.union([z.bigint(), z.null()]).default(5n), 5n, ['null', 'long'], null],
    ['a default before nullable', z.string().default('x').nullable(), 'x', ['null', 'string'], null],
    ['a string', z.string().nullable().default('x'), 'x', ['string', 'null'], 'x'],
  ])('applies %s, keeps null and registers the same definition', (_name, field, value, type, registered) => {
    const codec = codecOf(field);
    const validator = z.object({ a: field });

    expect(validator.parse(codec.decode(codec.encode({})))).toEqual({ a: value });
    expect(validator.parse(readOlder(codec))).toEqual({ a: value });
    expect(codec.decode(codec.encode({ a: null }))).toEqual({ a: null });
    expect(JSON.parse(codec.pulsar.schema.definition)).toHaveProperty('fields', [
      { name: 'a', type, default: registered },
    ]);
  });

  it.each([
    ['an array', z.array(z.string()).default(['email']).nullable()],
    [
      'an object',
      z
        .object({ at: z.date() })
        .default({ at: new Date(5) })
        .nullish(),
    ],
    ['a literal', z.literal('v1').default('v1').nullable().nullable()],
    [
      'a transform that turns it into null',
      z
        .email()
        .default('')
        .nullable()
        .transform((email) => (email === '' ? null : email)),
    ],
    [
      'a transform that restores it',
      z
        .number()
        .nullable()
        .default(Infinity)
        .transform((limit) => limit ?? Infinity),
    ],
    ['a codec', z.stringbool().nullable().default(true)],
    [
      'a transform with prefault',
      z
        .string()
        .transform((text) => text.length)
        .prefault('abc')
        .nullable(),
    ],
    [
      'a shared schema',
      z
        .array(z.int())
        .default([1])
        .meta({ id: `Counts${createCodec.name}` })
        .nullable(),
    ],
  ])('applies the default of %s', (_name, field) => {
    const codec = codecOf(field);
    const validator = z.object({ a: field });

    expect(validator.parse(codec.decode(codec.encode({})))).toEqual(validator.parse({}));
    expect(validator.parse(readOlder(codec))).toEqual(validator.parse({}));
  });

  it.each([
    [
      'the result of a transform',
      z
        .bigint()
        .transform((count) => count * 2n)
        .nullable()
        .default(5n),
      5n,
    ],
    ['an empty email address', z.email().default('').nullable(), ''],
    ['a bigint out of range', z.bigint().positive().nullable().default(0n), 0n],
    ['an infinite number', z.number().nullable().default(Infinity), Infinity],
    ['a default that fails an asynchronous check', z.string().refine(isFilled).default('').nullable(), ''],
  ])(
    'applies a default that is no valid input, but rejects it if Avro must write it: %s',
    async (_name, field, value) => {
      const codec = codecOf(field);
      const validator = z.object({ a: field });

      expect(await validator.parseAsync(readOlder(codec))).toEqual({ a: value });
      if (codec.name === 'avro') expect(() => codec.encode({})).toThrow(/^a must be set/);
      else expect(await validator.parseAsync(codec.decode(codec.encode({})))).toEqual({ a: value });
    },
  );

  it.each([
    ['is no valid input', z.email().default('')],
    ['contains a bigint above 64 bits', z.object({ n: z.bigint() }).default({ n: 2n ** 70n })],
    ['has another type before coercion', z.array(z.coerce.boolean()).prefault([1])],
  ])('rejects a missing item whose default %s', (_name, part) => {
    const roundTrip = (field: z.ZodType, a: unknown) => codecOf(field).decode(codecOf(field).encode({ a })).a;

    if (createCodec === avroCodec) expect(() => roundTrip(part.nullable(), undefined)).toThrow(/^a must be set/);
    else expect(roundTrip(part.nullable(), undefined)).toBeUndefined();
    expect(() => roundTrip(z.array(part.nullable()), [undefined])).toThrow(/^a.0 must be set/);
    expect(() => roundTrip(z.record(z.string(), part.nullable()), { key: undefined })).toThrow(/^a.key must be set/);
    expect(() => roundTrip(z.record(z.string(), part), { key: undefined })).toThrow(/^a.key must be set/);
    expect(() => roundTrip(z.array(part), [undefined])).toThrow(/^a.0 must be set/);
  });

  it('delivers a default that the validator would normalize unchanged, or refuses it', () => {
    const field = z.string().toLowerCase().default('EN').nullable();
    const codec = codecOf(field);

    const deliver = () => field.parse(codec.decode(codec.encode({})).a);

    if (codec.name === 'avro') expect(deliver).toThrow('a must be set');
    else expect(deliver()).toBe('EN');
  });

  it('accepts two equal records with one title', () => {
    const part = () => z.object({ n: z.bigint().nullable().default(5n) }).meta({ title: 'Part' });
    const validator = z.object({ a: part(), b: part() });
    const codec = createCodec(validator, NAMED);

    expect(validator.parse(codec.decode(codec.encode({ a: {}, b: {} })))).toEqual({ a: { n: 5n }, b: { n: 5n } });
  });

  it('reads a bigint literal that is declared as a long', () => {
    const codec = codecOf(z.literal(5n).meta({ avro: 'long' }));

    expect(codec.decode(codec.encode({ a: 5n }))).toEqual({ a: 5n });
  });
});

it('a codec rejects a default that it cannot write with its path, and accepts an explicit null', () => {
  const email = z.email().default('').nullable();
  const codec = avroCodec(z.object({ buyer: z.object({ email }), copies: z.array(email) }), { name: 'shop.Receipt' });
  const empty = { buyer: { email: null }, copies: [null] };

  expect(codec.decode(codec.encode(empty))).toEqual(empty);
  expect(() => codec.encode({ ...empty, buyer: {} })).toThrow(/^buyer.email must be set/);
  expect(() => codec.encode({ ...empty, copies: [undefined] })).toThrow(/^copies.0 must be set/);
});

it('a codec refuses a default that its validator would normalize, and writes a prefault', () => {
  const language = z.string().toLowerCase();
  const codecOf = (field: z.ZodType) =>
    avroCodec(z.object({ buyer: z.object({ language: field }) }), { name: 'shop.Receipt' });
  const refusing = codecOf(language.default('EN').nullable());
  const writing = codecOf(language.prefault('EN').nullable());

  expect(() => refusing.encode({ buyer: {} } as never)).toThrow(/^buyer.language must be set.*prefault/);
  expect(writing.decode(writing.encode({ buyer: {} } as never))).toEqual({ buyer: { language: 'EN' } });
});
