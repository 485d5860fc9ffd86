// The one-pass Avro writer gives the bytes or the error of the general conversion, whose bytes avsc writes.
import { inspect } from 'node:util';
import avsc from 'avsc';
import { expect, it, onTestFinished, vi } from 'vitest';
import { avroCodec } from '../../../src/avro.js';
import { findRefusedValue } from '../../../src/core/base/refused-value.js';
import { AvroBinarySerializer } from '../../../src/schemas/avro-binary.js';
import { createAvroWriter } from '../../../src/schemas/avro-writer.js';
import { markNamedUnions } from '../../../src/schemas/named-unions.js';
import { buildRecordSchema, type RecordSchema } from '../../../src/schemas/record-schema.js';
import { isLiteralOrInstance, mapValues } from '../../../src/schemas/record-values.js';
import * as warnings from '../../../src/system/process-warning.js';
import { scattered } from '../../support/seeded.js';
import { RandomDefinitions, record } from './random-definitions.js';
import { RandomValidators } from './random-validators.js';

const ODD_VALUES: readonly unknown[] = [
  ...[undefined, null, true, -0, 0.5, NaN, 1e39, 2 ** 31, 2 ** 53, 5n, 2n ** 63n],
  ...['', '7', 'AQ==', '\ud800', '2024-03-01', new Date(5), new Date(NaN), new Uint8Array(2)],
  ...[[], [undefined], {}, { a: undefined }, { '\ud800': 1 }, { $type: 'Record0' }, new Map(), new Error('x'), () => 1],
];

function resultOf(encode: (value: unknown) => Uint8Array, value: unknown): string {
  try {
    return Buffer.from(encode(value)).toString('hex');
  } catch (error) {
    return `${String(error)}, refused: ${findRefusedValue(error) !== undefined}`;
  }
}

/** @returns the values whose results differ */
function findDifferences(schema: RecordSchema, values: readonly unknown[]): string[] {
  const write = createAvroWriter(schema);
  const general = new AvroBinarySerializer(schema);
  return values
    .filter((value) => resultOf(write, value) !== resultOf((same) => general.encode(same), value))
    .map((value) => `${inspect(value, { depth: 9 })} as ${schema.schema.definition}`);
}

/** Replaces some parts with odd values. */
function damage(value: unknown, random: () => number): unknown {
  if (random() < 0.15) return ODD_VALUES[Math.floor(random() * ODD_VALUES.length)];
  if (Array.isArray(value)) return value.map((item) => damage(item, random));
  return isLiteralOrInstance(value) ? mapValues(value, (part) => damage(part, random)) : value;
}

function silenceWarnings(): void {
  const warn = vi.spyOn(warnings, 'emitWarningOnce').mockReturnValue();
  onTestFinished(() => warn.mockRestore());
}

it('valid and damaged values of random definitions give the same bytes or error', () => {
  silenceWarnings();
  for (let seed = 1; seed <= 150; seed++) {
    const union = new RandomDefinitions(seed).union(2);
    const definition = record('Root', { part: union.definition });
    const original = avsc.Type.forSchema(definition as avsc.Schema, { wrapUnions: true });
    const codec = avroCodec(definition, { namedUnions: seed % 2 === 0 });
    const valid = Array.from({ length: 5 }, () => codec.decode(original.toBuffer({ part: union.sample() })));
    const random = scattered(seed);
    const values = [...valid, ...valid.map((value) => damage(value, random))];
    // Alone or beside null, a branch needs no choice.
    const branches = (union.definition as { readonly type: string }[]).filter(({ type }) => type !== 'null');
    for (const part of [union.definition, ...branches, ...branches.map((branch) => [branch, 'null'])]) {
      const schema = buildRecordSchema('avro', record('Root', { part }), undefined);
      markNamedUnions(schema.rootType, () => seed % 2 === 0);

      expect(findDifferences(schema, values)).toEqual([]);
    }
  }
});

it('valid and damaged values of random validators, with their defaults, give the same bytes or error', () => {
  silenceWarnings();
  let comparedCount = 0;
  for (let seed = 1; seed <= 100; seed++) {
    const { validator, sample } = new RandomValidators(seed).object();
    const random = scattered(seed);
    const values = Array.from({ length: 10 }, (_, index) => (index < 5 ? sample() : damage(sample(), random)));
    let schema: RecordSchema;
    try {
      schema = buildRecordSchema('avro', validator, { name: 'Root' });
    } catch (error) {
      expect(String(error)).toMatch(/is nullable and has a default/);
      continue;
    }
    comparedCount += 1;

    expect(findDifferences(schema, values)).toEqual([]);
  }

  expect(comparedCount).toBeGreaterThan(50);
});

it.each(['int', 'long', 'float', 'double', 'string', 'bytes'])('a %s has the same bytes around each limit', (type) => {
  const powers = Array.from({ length: 65 }, (_, bits) => 2n ** BigInt(bits));
  const integers = powers.flatMap((power) => [power - 1n, power, power + 1n, 1n - power, -power, -power - 1n]);
  const texts = [47, 48, 49, 63, 64, 9_000].flatMap((length) =>
    ['', 'é', '😀', '\ud800'].map((end) => end.padStart(length, 'A')),
  );
  const values = [...integers, ...integers.map(Number), ...texts, ...ODD_VALUES, Buffer.alloc(2_000_000, 1)];
  const schema = buildRecordSchema('avro', record('Root', { before: 'string', part: type }), undefined);

  expect(
    findDifferences(
      schema,
      values.map((part) => ({ before: 'x', part })),
    ),
  ).toEqual([]);
});

it('a short text has the same bytes at each limit of UTF-8, and of a length that takes one byte', () => {
  const codes = [0, 0x7f, 0x80, 0x7ff, 0x800, 0xd7ff, 0xd800, 0xdfff, 0xe000, 0xffff];
  const values = codes.flatMap((code) =>
    [1, 21, 22, 31, 32, 48].flatMap((count) =>
      ['', 'A'].map((end) => ({ text: String.fromCodePoint(code).repeat(count) + end, after: 1 })),
    ),
  );
  const schema = buildRecordSchema('avro', record('Root', { text: 'string', after: 'int' }), undefined);

  expect(findDifferences(schema, values)).toEqual([]);
});

it('a payload is not changed by a later one, a rejected one, or one that a getter encodes', () => {
  const codec = avroCodec(record('Pair', { a: 'string', b: 'string' }));
  const first = codec.encode({ a: 'one', b: 'two' });
  expect(() => codec.encode({ a: 'three', b: 4 })).toThrow('b must be a string');
  const nested = codec.encode({
    a: 'five',
    get b() {
      return String(codec.encode({ a: 'six', b: 'seven' }).length);
    },
  });

  expect([first, nested].map((bytes) => codec.decode(bytes))).toEqual([
    { a: 'one', b: 'two' },
    { a: 'five', b: '10' },
  ]);
});

it('a value without a choice or a default of a validator is not converted first', () => {
  const convert = vi.spyOn(AvroBinarySerializer.prototype, 'encode');
  onTestFinished(() => convert.mockRestore());
  const next = ['null', 'Node'];
  const codec = avroCodec(record('Node', { id: 'long', tags: { type: 'map', values: 'string' }, next }));

  expect(codec.encode({ id: 1, tags: { a: 'b' }, next: { id: 2n, tags: {} } })).toHaveLength(11);
  expect(convert).not.toHaveBeenCalled();
});

it('a union is not converted first if the fields of the value leave one record', () => {
  const convert = vi.spyOn(AvroBinarySerializer.prototype, 'encode');
  onTestFinished(() => convert.mockRestore());
  const items = [
    'null',
    record('Paid', { id: 'int', cents: 'int' }),
    record('Failed', { id: 'int', reason: 'string' }),
  ];
  const codec = avroCodec(record('Events', { events: { type: 'array', items } }));
  const events = [{ id: 1, reason: 'late' }, null, { id: 2, cents: 5 }];

  expect(codec.decode(codec.encode({ events }))).toEqual({ events });
  expect(convert).not.toHaveBeenCalled();
});

it.each([false, true])('records that share fields give the same bytes or error, with names: %s', (isNamed) => {
  const inner = (name: string, field: string) => record(name, { x: 'int', [field]: ['null', 'int'] });
  const part = [
    record('A', { a: 'int', inner: inner('InA', 'y') }),
    record('B', { a: 'int', b: 'string', inner: inner('InB', 'z') }),
    record('C', { b: 'string', c: ['null', 'int'] }),
    { type: 'record', name: 'D', fields: [{ name: 'd', aliases: ['c'], type: 'int' }] },
  ];
  const schema = buildRecordSchema('avro', record('Root', { part }), undefined);
  markNamedUnions(schema.rootType, () => isNamed);
  const inners = [undefined, { x: 1 }, { x: 1, y: 2 }, { x: 1, z: 2 }];
  const simple = [undefined, null, 1, 'one'];
  let parts: readonly object[] = inners.map((each) => ({ inner: each }));
  for (const key of ['a', 'b', 'c', 'other']) {
    parts = parts.flatMap((each) => simple.map((value) => ({ ...each, [key]: value })));
  }
  const values = parts.map((each) => ({ part: each }));

  expect(findDifferences(schema, values)).toEqual([]);
});

it('a deep value ends in the general conversion, which rejects it before it is too deep to read', () => {
  const schema = buildRecordSchema('avro', record('Node', { next: { type: 'array', items: 'Node' } }), undefined);
  const nest = (levels: number): unknown => ({ next: levels === 0 ? [] : [nest(levels - 1)] });
  const expected = new AvroBinarySerializer(schema).encode(nest(200));
  const convert = vi.spyOn(AvroBinarySerializer.prototype, 'encode');
  onTestFinished(() => convert.mockRestore());
  const write = createAvroWriter(schema);
  write({ next: Array.from({ length: 200 }, () => nest(10)) });
  expect(convert).not.toHaveBeenCalled();

  expect(write(nest(200))).toEqual(expected);
  expect(convert).toHaveBeenCalledOnce();
});
