// A codec delivers a value exactly, or rejects it with its path.
import {
  FieldMaskSchema,
  FileDescriptorProtoSchema,
  Int64ValueSchema,
  StructSchema,
  TimestampSchema,
} from '@bufbuild/protobuf/wkt';
import { avroCodec as warningAvroCodec } from 'pulsework/avro';
import { protobufCodec, protobufFormat, protobufNativeCodec } from 'pulsework/protobuf';
import {
  autoCodec,
  floatCodec,
  jsonSchemaCodec,
  losslessJsonCodec,
  stringCodec,
  type SchemaCodec,
} from 'pulsework/schemas';
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { isUnchanged } from '../../../../src/schemas/edits.js';
import { captureWarnings } from '../../../support/process-warnings.js';

function record(name: string, types: Record<string, unknown>): { type: string; name: string; fields: unknown[] } {
  return { type: 'record', name, fields: Object.entries(types).map(([field, type]) => ({ name: field, type })) };
}

/** Many of these unions are ambiguous on purpose. */
const avroCodec = ((source: string, options?: object) =>
  warningAvroCodec(source, { ...options, namedUnions: false })) as typeof warningAvroCodec;
const read = (codec: SchemaCodec, text: string): unknown => codec.decode(Buffer.from(text));
const roundTrip = (codec: Pick<SchemaCodec, 'encode' | 'decode'>, value: unknown): unknown =>
  codec.decode(codec.encode(value));
const card = record('Card', { token: 'string', cents: 'int' });
const cash = record('Cash', { till: ['null', 'string'] });

describe.each([
  ['Avro', avroCodec],
  ['JSON', jsonSchemaCodec],
] as const)('a union in %s', (_, createCodec) => {
  const codecOf = (...branches: unknown[]): SchemaCodec => createCodec(record('Order', { pay: branches }));

  it('rejects an invalid record instead of turning it into another one', () => {
    const pay = { token: 't', cents: 19.5 };

    expect(() => roundTrip(codecOf(card, cash), { pay })).toThrow('pay.cents must be a 32-bit integer');
    expect(() => roundTrip(codecOf(cash, card), { pay })).toThrow('pay.cents must be a 32-bit integer');
    expect(() => roundTrip(codecOf({ type: 'map', values: 'int' }, cash), { pay })).toThrow('pay.token must be');
  });

  it('chooses between records by their nested fields', () => {
    const codec = codecOf(record('InCash', { with: cash }), record('ByCard', { with: card }));
    const pay = { with: { token: 't', cents: 5 } };

    expect(roundTrip(codec, { pay })).toEqual({ pay });
    expect(() => roundTrip(codec, { pay: { with: { token: 't', cents: 0.5 } } })).toThrow('pay.with.cents must be');
  });

  it('drops only a field that no branch declares', () => {
    expect(roundTrip(codecOf(card, cash), { pay: { till: 'a', added: 1 } })).toEqual({ pay: { till: 'a' } });
  });

  it.each([
    [[record('A', { id: 'long' }), record('B', { id: 'string' })], { id: '123' }],
    [[record('A', { id: 'int', note: ['null', 'string'] }), record('B', { id: 'int' })], { id: 1 }],
    [[{ type: 'enum', name: 'E', symbols: ['A'], default: 'A' }, 'string'], 'B'],
    [['float', 'long'], 16_777_217n],
  ])('prefers the branch that changes nothing (%#)', (branches, pay) => {
    expect(roundTrip(codecOf(...branches), { pay })).toEqual({ pay });
  });

  it('tries no further branch after one that holds the value exactly', () => {
    const countReads = (otherBranch: unknown): number => {
      const get = vi.fn(() => 5);
      const details = Object.defineProperty({ token: 't' }, 'cents', { get, enumerable: true });
      codecOf(record('Debit', { details: card }), otherBranch).encode({ pay: { details } });
      return get.mock.calls.length;
    };

    expect(countReads(record('Credit', { details: 'Card' }))).toBe(countReads('string'));
  });

  it('converts a deep value of a recursive type without trying every combination of branches', () => {
    const right = record('Right', { next: ['null', 'Left', 'Right'], size: 'long' });
    const codec = createCodec(record('Left', { next: ['null', 'Left', right], size: 'long' }));
    const nested = (depth: number, size: unknown): unknown => ({
      next: depth === 0 ? null : nested(depth - 1, size),
      size,
    });

    expect(roundTrip(codec, nested(60, 1))).toEqual(nested(60, 1n));
    expect(() => codec.encode(nested(60, 'x'))).toThrow('next.size must be');
  });
});

describe('a discriminated union', () => {
  const variant = (kind: string, value: z.ZodType): z.ZodObject => z.object({ kind: z.literal(kind), value });

  it('is read from JSON with the types of the variant that its literal names', () => {
    const variants = [
      variant('text', z.string()),
      variant('time', z.date()),
      variant('ratio', z.number()),
      variant('id', z.bigint()),
    ] as const;
    const codec = jsonSchemaCodec(z.object({ cells: z.array(z.discriminatedUnion('kind', variants)) }), {
      name: 'Row',
    });
    const cells = [
      { kind: 'text', value: '2025-03-01T00:00:00.000Z' },
      { kind: 'time', value: new Date(5) },
      { kind: 'ratio', value: 5 },
      { kind: 'id', value: 5n },
    ];

    expect(roundTrip(codec, { cells })).toEqual({ cells });
    expect(codec.pulsar.schema.definition).not.toContain('literal');
  });

  it('is written to Avro as the record that its literal names, which other clients turn into a class', () => {
    const event = z.discriminatedUnion('kind', [variant('a', z.int32()), variant('b', z.int32())]);
    const codec: SchemaCodec = avroCodec(z.object({ event }), { name: 'Log' });
    // The first byte is twice the index of the branch.
    const branchOf = (kind: string): number => codec.encode({ event: { kind, value: 1 } })[0]! / 2;

    expect(['a', 'b', 'unknown'].map(branchOf)).toEqual([0, 1, 0]);
  });
});

it('reading JSON rejects an invalid record of a union', () => {
  const codec = jsonSchemaCodec(record('Order', { pay: [card, cash] }));

  expect(() => read(codec, '{"pay":{"token":"t","cents":19.5}}')).toThrow('pay.cents must be a 32-bit integer');
});

it('JSON reads three numbers as an array, although a later branch would accept them as a date', () => {
  const branches = [
    { type: 'array', items: 'long' },
    { type: 'int', logicalType: 'date' },
  ];

  expect(read(jsonSchemaCodec(record('R', { a: branches })), '{"a":[2025,3,1]}')).toEqual({ a: [2025n, 3n, 1n] });
});

it('JSON converts the fields of a record that shares a union with an empty record', () => {
  const paid = record('Paid', { id: 'long', at: { type: 'long', logicalType: 'timestamp-millis' } });
  const codec = jsonSchemaCodec(record('Order', { state: [record('Open', {}), paid] }));

  expect(read(codec, '{"state":{"id":5,"at":1000}}')).toEqual({ state: { id: 5n, at: new Date(1000) } });
  expect(read(codec, '{"state":{}}')).toEqual({ state: {} });
});

it('Avro writes a record without its optional field as that record, and not as a map', () => {
  const tip = record('Tip', { to: 'string', note: ['null', 'string'] });
  const codec = avroCodec(record('Order', { pay: [{ type: 'map', values: 'string' }, tip] }));

  expect(roundTrip(codec, { pay: { to: 'a' } })).toEqual({ pay: { to: 'a', note: null } });
  expect(roundTrip(codec, { pay: { to: 'a', other: 'b' } })).toEqual({ pay: { to: 'a', other: 'b' } });
});

describe('invalid Unicode', () => {
  const asJson = ({ pulsar }: SchemaCodec): SchemaCodec => autoCodec(protobufFormat).codecFor(pulsar.schema);
  const proto2 = protobufNativeCodec(FileDescriptorProtoSchema);

  it.each<[SchemaCodec, (text: string) => object, string]>([
    [protobufCodec(FieldMaskSchema), (text) => ({ paths: ['a', text] }), 'paths.1'],
    [proto2, (text) => ({ options: { goPackage: text } }), 'options.goPackage'],
    [asJson(protobufNativeCodec(StructSchema)), (text) => ({ note: text }), 'fields.note.kind.value'],
    [asJson(protobufNativeCodec(StructSchema)), (text) => ({ [text]: 1 }), 'fields.\uD83D'],
  ])('is not written to Protobuf (%#)', (codec, valueWith, path) => {
    expect(roundTrip(codec, valueWith('😀'))).toMatchObject(valueWith('😀'));
    expect(() => codec.encode(valueWith('\uD83D'))).toThrow(`${path} has an unpaired surrogate`);
  });

  it.each<[SchemaCodec, (text: string) => object, string]>([
    [proto2, (text) => ({ dependency: [text] }), 'dependency.0'],
    [asJson(proto2), (text) => ({ name: text }), 'name'],
    [avroCodec(record('R', { name: ['null', 'string'] })), (text) => ({ name: text }), 'name'],
    [avroCodec(record('R', { by: { type: 'map', values: 'int' } })), (text) => ({ by: { [text]: 1 } }), 'by.Jos\uFFFD'],
  ])('is not read, unlike a replacement character that was written (%#)', (codec, valueWith, path) => {
    const latin1 = Buffer.from(codec.encode(valueWith('Jos?')));
    latin1.write('é', latin1.indexOf('?'), 'latin1');

    expect(roundTrip(codec, valueWith('Jos\uFFFD'))).toMatchObject(valueWith('Jos\uFFFD'));
    expect(() => codec.decode(latin1)).toThrow(`${path} is not valid UTF-8`);
  });
});

it.each(['1.000000000000000001', '98765432109876.5432', '19.90', '0.00000010', '1E+400', '12345678901234567890'])(
  'the JSON number %s keeps its digits in a z.string() field',
  (amount) => {
    const codec = jsonSchemaCodec(z.object({ amount: z.string(), rate: z.number() }), { name: 'Transfer' });

    expect(read(codec, `{"amount":${amount},"rate":0.5}`)).toEqual({ amount, rate: 0.5 });
  },
);

it.each([
  ['int', '1.0000000000000000001'],
  ['double', '1e400'],
  [{ type: 'enum', name: 'E', symbols: ['A', 'B'], default: 'A' }, '1'],
])('a JSON field of type %j rejects %s', (type, text) => {
  expect(() => read(jsonSchemaCodec(record('R', { size: type })), `{"size":${text}}`)).toThrow('size must be');
});

describe('a JSON timestamp', () => {
  const codec = jsonSchemaCodec(z.object({ at: z.date() }), { name: 'Event' });
  afterEach(() => void vi.unstubAllEnvs());

  it('without a zone is read as UTC, with one warning', () => {
    const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
    vi.stubEnv('TZ', 'Asia/Tokyo');

    for (const text of ['2025-03-01T10:00:00', '2025-03-01 10:00', '2025-03-01 10:00 AM']) {
      expect(read(codec, `{"at":"${text}"}`)).toEqual({ at: new Date('2025-03-01T10:00:00Z') });
    }
    expect(read(codec, '{"at":"0001-01-01 00:00:00"}')).toEqual({ at: new Date('0001-01-01T00:00:00Z') });
    expect(warn.mock.calls).toEqual([[expect.stringContaining('read as UTC'), expect.anything()]]);
    warn.mockRestore();
  });

  it.each([
    '"2025-03-01T19:00:00+09:00"',
    '"2025-03-01T11:00:00.000+0100"',
    '"2025-03-01 10:00:00 UTC"',
    '"2025-02-28 23:00:00-11"',
    '1740823200000',
    '1740823200000.0',
    '1.7408232E12',
    '1740823200.000000000',
    '1740823200.0',
  ])('is read from %s', (text) => {
    expect(read(codec, `{"at":${text}}`)).toEqual({ at: new Date('2025-03-01T10:00:00Z') });
  });

  it.each(['2025-02-30T00:00:00Z', '2025-02-29', '2025-04-31 10:00:00', '2025-03-01T25:00:00Z'])(
    'rejects %s',
    (text) => {
      expect(() => read(codec, `{"at":"${text}"}`)).toThrow('at must be a valid Date');
    },
  );
});

it('JSON keeps a missing field apart from null', () => {
  const codec = jsonSchemaCodec(z.object({ id: z.string(), email: z.string().nullish() }), { name: 'Patch' });

  for (const text of ['{"id":"a"}', '{"id":"a","email":null}']) {
    expect(Buffer.from(codec.encode(JSON.parse(text) as { id: string })).toString()).toBe(text);
    expect(read(codec, text)).toStrictEqual(JSON.parse(text));
  }
  expect(codec.pulsar.schema.definition).toContain('{"name":"email","type":["null","string"],"default":null}');
});

it.each<[SchemaCodec, unknown, string]>([
  [avroCodec(record('R', { name: 'string' })), { name: '😀'.slice(0, 1) }, 'name has an unpaired surrogate'],
  [stringCodec, '😀'.slice(0, 1), 'unpaired surrogate'],
  [avroCodec(record('R', { size: 'float' })), { size: 1e300 }, 'size is too large'],
  [floatCodec, 1e300, 'not a valid float'],
  [
    jsonSchemaCodec(record('R', { any: record('Any', {}) })),
    { any: { size: NaN } },
    'any.size must be a finite number',
  ],
  [autoCodec().codecFor({ type: 'local-date', definition: '' }), '2025-02-30', 'not a valid local-date'],
  [
    autoCodec(protobufFormat).codecFor(protobufNativeCodec(TimestampSchema).pulsar.schema),
    '2025-02-30T00:00:00Z',
    'valid time',
  ],
])('a codec rejects a value that its format would change (%#)', (codec, value, problem) => {
  expect(() => codec.encode(value)).toThrow(problem);
});

it.each([
  [{ base64: 'QUJD' }, 'QUJD', false],
  ['QUJD', { base64: 'QUJD' }, false],
  [new Map([[1, 2]]), new Map([[1, 3]]), false],
  [Infinity, { base64: 'Infinity' }, false],
  [{}, [], false],
  [{ a: null }, {}, false],
  [Buffer.from('ABC'), { base64: 'QUJD' }, true],
  [{ at: new Date(0), id: 5n }, { id: 5, at: '1970-01-01T00:00:00.000Z' }, true],
])('an edit from %o to %o counts as unchanged: %s', (shown, edited, expected) => {
  expect(isUnchanged(shown, edited)).toBe(expected);
});

it('an edit of an instance that shows its state only through toJSON counts as a change', () => {
  class Money {
    readonly #cents: number;

    constructor(cents: number) {
      this.#cents = cents;
    }

    toJSON(): number {
      return this.#cents;
    }
  }

  expect(isUnchanged(new Money(1), new Money(2))).toBe(false);
});

it.each([
  [['long', 'string'], 5n, '5'],
  [['float', 'int'], 0.5, 16_777_217],
  [['null', record('A', { id: 'long' }), record('B', { id: 'string' })], null, { id: '007' }],
])('an Avro edit moves to the branch that holds the new value exactly (%#)', (branches, before, after) => {
  const codec = avroCodec(record('R', { id: branches }));

  const edited = codec.edit?.({ payload: codec.encode({ id: before }) }, { id: before }, { id: after });

  expect(codec.decode(edited?.payload as Uint8Array)).toEqual({ id: after });
});

it.each([
  [new Map([['a', 1]]), 'tags must be a plain object or an array'],
  [new Set(['a']), 'tags must be a plain object or an array'],
  [new Date(NaN), 'tags must be a valid time'],
])('the Protobuf JSON mapping rejects %o instead of clearing the field', (tags, problem) => {
  const codec = autoCodec(protobufFormat).codecFor(protobufNativeCodec(StructSchema).pulsar.schema);

  expect(() => codec.encode({ tags })).toThrow(problem);
  expect(roundTrip(codec, { tags: new Date(0) })).toEqual({ tags: '1970-01-01T00:00:00.000Z' });
});

it.each([String, Number])('a bigint stays exact if BigInt.prototype.toJSON converts it with %o', (convert) => {
  captureWarnings('ignores BigInt.prototype.toJSON');
  Reflect.set(BigInt.prototype, 'toJSON', function (this: bigint) {
    return convert(this);
  });
  onTestFinished(() => void Reflect.deleteProperty(BigInt.prototype, 'toJSON'));
  const id = 9_007_199_254_740_993n;
  const json = jsonSchemaCodec(record('R', { id: 'long', note: 'string' }));
  const int64 = autoCodec(protobufFormat).codecFor(protobufNativeCodec(Int64ValueSchema).pulsar.schema);
  const payload = json.encode({ id, note: 'a' });
  const edited = json.edit!({ payload }, { id, note: 'a' }, { id, note: 'b' }).payload!;

  expect(Buffer.from(payload).toString()).toBe(`{"id":${id},"note":"a"}`);
  expect(Buffer.from(edited).toString()).toBe(`{"id":${id},"note":"b"}`);
  expect(roundTrip(losslessJsonCodec, [id])).toEqual([id]);
  expect(roundTrip(int64, id)).toBe(String(id));
});

it.each([jsonSchemaCodec, avroCodec])(
  'the default of a Kafka Connect decimal is not read as base64 (%#)',
  (createCodec) => {
    const decimal = {
      type: 'bytes',
      logicalType: 'decimal',
      precision: 10,
      scale: 0,
      'connect.name': 'org.apache.kafka.connect.data.Decimal',
    };
    const fields = [decimal, [decimal, 'null']].map((type, at) => ({
      name: `limit${at}`,
      type,
      default: '\u0003\u00e8',
    }));
    const definition = { type: 'record', name: 'R', 'connect.name': 'R', fields };
    const defaults = { limit0: '1000', limit1: '1000' };

    expect(read(jsonSchemaCodec(definition), '{}')).toEqual(defaults);
    expect(roundTrip(createCodec(definition), {})).toEqual(defaults);
  },
);

describe('a fractional default of a union of numbers', () => {
  it.each([avroCodec, jsonSchemaCodec])('uses the branch that can hold it', (createCodec) => {
    const fields = [{ name: 'rate', type: ['long', 'double'], default: 1.5 }];
    expect(roundTrip(createCodec({ type: 'record', name: 'Loan', fields }), {})).toEqual({ rate: 1.5 });
  });
});

describe('a Map or Set in a typed Protobuf message', () => {
  const one = { kind: { case: 'numberValue', value: 1 } };
  const struct: SchemaCodec = protobufCodec(StructSchema);

  it('is rejected with its path', () => {
    const value = { fields: new Map([['a', one]]) };
    const nested = { fields: { inner: { kind: { case: 'structValue', value } } } };
    const mask: SchemaCodec = protobufCodec(FieldMaskSchema);
    expect(() => struct.encode(value)).toThrow('fields must be a plain object or an array');
    expect(() => struct.encode(nested)).toThrow('fields.structValue.fields must be a plain object or an array');
    expect(() => mask.encode({ paths: new Set(['a']) })).toThrow('paths must be a plain object or an array');
  });

  it('is accepted if it is empty or not a field of the message', () => {
    expect(roundTrip(struct, { fields: new Map() })).toMatchObject({ fields: {} });
    expect(roundTrip(struct, { fields: { a: one }, cache: new Set([1]) })).toMatchObject({ fields: { a: one } });
  });
});

describe.each([avroCodec, jsonSchemaCodec])('a union of a record and a map', (createCodec) => {
  const codec = createCodec(record('Sale', { paid: [card, { type: 'map', values: 'string' }] }));

  it('drops the undeclared field of a valid record', () => {
    const paid = { token: 't', cents: 1 };
    expect(roundTrip(codec, { paid: { ...paid, note: 'x' } })).toEqual({ paid });
  });

  it('rejects an invalid map whose keys the record would drop', () => {
    const lenient = createCodec(record('Sale', { paid: [cash, { type: 'map', values: 'string' }] }));
    expect(() => lenient.encode({ paid: { till: 'a', count: true } })).toThrow('paid.count must be a string');
  });
});
