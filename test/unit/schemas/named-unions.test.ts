// The option `namedUnions`, and the warning for unions whose branches the codec cannot tell apart.
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { avroCodec, avroFormat } from '../../../src/avro.js';
import { loadAutoCodec } from '../../../src/schemas/installed-codec.js';
import { autoCodec, keyValueCodec, stringCodec } from '../../../src/schemas.js';
import * as scalars from '../../../src/schemas/scalar-values.js';
import * as warnings from '../../../src/system/process-warning.js';
import { CREDIT, DEBIT, ENTRY_DEFINITION, Entry } from '../../support/fixtures/bank-entries.js';
import { record } from './random-definitions.js';

beforeEach(() => void vi.spyOn(warnings, 'emitWarningOnce').mockReturnValue());
afterEach(() => vi.mocked(warnings.emitWarningOnce).mockRestore());

const warned = () => vi.mocked(warnings.emitWarningOnce).mock.calls.map(([code, message]) => `${code}: ${message}`);
const named = (type: unknown) => avroCodec(record('bank.Entry', { event: type }), { namedUnions: true });
const symbols = (name: string, ...values: string[]) => ({ type: 'enum', name, symbols: values });
const TWINS = [record('Credited', { cents: 'int' }), record('Debited', { cents: 'int' })];
const DATE = { type: 'int', logicalType: 'date' };
const DEBIT_BYTES = Buffer.from([2, 10]);
const NEEDS_NAME = 'must have a "$type" that is one of bank.Credited, bank.Debited';

describe('with namedUnions', () => {
  it('a record keeps its branch, and the registered schema stays the same', () => {
    const codec = avroCodec(ENTRY_DEFINITION, { namedUnions: true });

    expect(codec.decode(DEBIT_BYTES)).toEqual(DEBIT);
    expect(codec.encode(Entry.parse(DEBIT))).toEqual(DEBIT_BYTES);
    expect(codec.pulsar.schema).toEqual(avroCodec(ENTRY_DEFINITION, { namedUnions: false }).pulsar.schema);
    expect(warned()).toEqual([]);
  });

  it.each([
    { name: 'no name', union: TWINS, event: { cents: 5 } },
    { name: 'an unknown name', union: TWINS, event: { $type: 'Debited', cents: 5 } },
    {
      name: 'no name, if only a conversion differs',
      union: [TWINS[0], record('Debited', { cents: 'long' })],
      event: { cents: 5 },
    },
    {
      name: 'no name, if only an optional field differs',
      union: [TWINS[0], record('Debited', { cents: 'int', note: ['null', 'string'] })],
      event: { cents: 5 },
    },
  ])('a record with $name is rejected', ({ union, event }) => {
    expect(() => named(union).encode({ event })).toThrow(`event ${NEEDS_NAME}`);
  });

  it('a value that only one record can hold needs no name', () => {
    const codec = named([...TWINS, record('Noted', { cents: 'int', text: 'string' })]);

    expect(codec.decode(codec.encode({ event: { cents: 1, text: 'a' } }))).toEqual({
      event: { $type: 'bank.Noted', cents: 1, text: 'a' },
    });
  });

  it.each([
    { name: 'null', type: ['null', ...TWINS], event: null },
    { name: 'a string', type: [...TWINS, 'string'], event: 'a' },
    { name: 'a map with the key $type', type: [...TWINS, { type: 'map', values: 'string' }], event: { $type: 'a' } },
    {
      name: 'the same record outside the union',
      type: record('Pair', { a: TWINS, b: ['null', 'Debited'] }),
      event: { a: DEBIT.event, b: { cents: 1 } },
    },
  ])('$name gets no name', ({ type, event }) => {
    expect(named(type).decode(named(type).encode({ event }))).toEqual({ event });
  });

  it("an older message gets the reader's names, for a renamed record and for a default", () => {
    const writer = named(record('Taken', { cents: 'int' }));
    const fields = [
      { name: 'event', type: [TWINS[0], { ...TWINS[1], aliases: ['Taken'] }] },
      { name: 'fee', type: ['Credited', 'Debited'], default: { cents: 7 } },
    ];
    const reader = avroCodec({ ...ENTRY_DEFINITION, fields }, { namedUnions: true });

    expect(reader.pulsar.decoderFor(writer.pulsar.schema)(writer.encode(DEBIT))).toEqual({
      ...DEBIT,
      fee: CREDIT.event,
    });
    expect(reader.decode(reader.encode(DEBIT))).toEqual({ ...DEBIT, fee: CREDIT.event });
  });

  it('an edit can change or add a record, but cannot leave out its name', () => {
    const codec = named({ type: 'array', items: TWINS });
    const shown = { event: [CREDIT.event] };
    const edit = (...event: object[]) => codec.edit?.({ payload: codec.encode(shown) }, shown, { event }).payload;

    expect(edit(DEBIT.event, DEBIT.event)).toEqual(codec.encode({ event: [DEBIT.event, DEBIT.event] }));
    expect(() => edit(CREDIT.event, { cents: 5 })).toThrow(`event.1 ${NEEDS_NAME}`);
  });

  it('a validator and a value that is not a boolean are rejected', () => {
    const options = { name: 'Entry', namedUnions: true };

    expect(() => avroCodec(z.object({}), options)).toThrow('"namedUnions" needs an Avro definition');
    // @ts-expect-error JavaScript can pass a string.
    expect(() => avroCodec(ENTRY_DEFINITION, { namedUnions: 'true' })).toThrow('namedUnions');
  });
});

it('with namedUnions: false, values have no name, and $type is dropped like any unknown field', () => {
  const codec = avroCodec(ENTRY_DEFINITION, { namedUnions: false });

  expect(codec.decode(DEBIT_BYTES)).toStrictEqual({ event: { cents: 5 } });
  expect([...codec.encode({ event: { $type: 'Acme.Money, Acme', cents: 5 } })]).toEqual([0, 10]);
});

describe('without the option', () => {
  it.each([
    { union: TWINS, event: { $type: 'Debited', cents: 5 } },
    {
      union: [record('Due', { on: DATE }), record('Noted', { on: 'string', by: ['null', 'int'] })],
      event: { $type: 'Due', on: '2025-03-01' },
    },
    {
      union: ['Left', 'Right'].map((name) => record(name, { next: ['null', name] })),
      event: { $type: 'Right', next: null },
    },
  ])('$event.$type keeps its name, because another record could hold it', ({ union, event }) => {
    const codec = avroCodec(record('Entry', { event: union }));

    expect(codec.decode(codec.encode({ event }))).toEqual({ event });
    expect(() => codec.encode({ event: { ...event, $type: undefined } })).toThrow('must have a "$type"');
    expect(warned()).toEqual([]);
  });

  it('records that their fields tell apart have no name', () => {
    const codec = avroCodec(record('Entry', { event: [TWINS[0], record('Noted', { text: 'string' })] }));

    expect(codec.decode(codec.encode({ event: { text: 'a' } }))).toStrictEqual({ event: { text: 'a' } });
  });

  it('autoCodec names an ambiguous record', () => {
    const decode = autoCodec(avroFormat).pulsar.decoderFor(named(TWINS).pulsar.schema);

    expect(decode(DEBIT_BYTES)).toEqual(DEBIT);
  });
});

describe('the warning', () => {
  it.each([
    { pair: 'Payment and Refund', union: [symbols('Payment', 'PAID', 'FAILED'), symbols('Refund', 'FAILED')] },
    { pair: 'date and string', union: ['string', DATE] },
    { pair: 'int and double', union: ['int', 'double'] },
    { pair: 'map and Credited', union: [TWINS[0], { type: 'map', values: 'int' }] },
  ])('names $pair, their field and the remedy', ({ pair, union }) => {
    [record('Entry', { event: union })].map(avroCodec);

    expect(warned()).toEqual([
      expect.stringMatching(`^PULSEWORK_AMBIGUOUS_UNION: .* ${pair} in Entry.event.*wrap it in a record`),
    ]);
  });

  it.each([
    { name: 'scalars of different kinds', union: ['null', 'boolean', 'long', 'double', 'string', 'bytes'] },
    {
      name: 'records with enum tags',
      union: ['A', 'B'].map((name) => record(name, { kind: symbols(`${name}Tag`, name) })),
    },
    { name: 'a record with one more field', union: [TWINS[0], record('Noted', { cents: 'int', by: ['null', 'int'] })] },
    {
      name: 'recursive records with different ends',
      union: [record('A', { next: ['int', 'A'] }), record('B', { next: ['string', 'B'] })],
    },
  ])('is not given for $name', ({ union }) => {
    avroCodec(record('Entry', { event: union }));

    expect(warned()).toEqual([]);
  });

  it('needs no sample values for the fields that all events share', () => {
    const convert = vi.spyOn(scalars, 'scalarConverterFor');
    onTestFinished(() => convert.mockRestore());
    const countConversions = (shared: object): number => {
      convert.mockClear();
      const event = ['A', 'B', 'C'].map((name) => record(name, { ...shared, kind: symbols(`${name}Tag`, name) }));
      avroCodec(record('Entry', { event }));
      return convert.mock.calls.length;
    };

    expect(countConversions({ id: 'string', on: DATE, by: ['null', 'long'] })).toBe(countConversions({}));
  });

  it('is given once for a schema that autoCodec meets', () => {
    const auto = autoCodec(avroFormat);
    const { schema } = avroCodec(record('Entry', { event: ['double', 'int'] }), { namedUnions: false }).pulsar;

    for (const copy of [schema, { ...schema }]) auto.pulsar.decoderFor(copy)(DEBIT_BYTES);

    expect(warned()).toEqual([expect.stringMatching(/(int and double|double and int) in Entry.event/)]);
  });

  it("is not given by the tools if the application's codec has silenced it", async () => {
    const declared = keyValueCodec(
      stringCodec,
      avroCodec(record('Entry', { event: ['double', 'int'] }), { namedUnions: false }),
    );

    (await loadAutoCodec(declared)).codecFor(declared.pulsar.schema);

    expect(warned()).toEqual([]);
  });
});

it('the tools write the variant of a discriminated union that the application would write', async () => {
  const variant = (type: string) => z.object({ type: z.literal(type), cents: z.int32() });
  const declared = avroCodec(z.object({ event: z.discriminatedUnion('type', [variant('credit'), variant('debit')]) }), {
    name: 'Entry',
  });
  const value = { event: { type: 'debit', cents: 5 } };

  expect((await loadAutoCodec(declared)).codecFor(declared.pulsar.schema).encode(value)).toEqual(
    declared.encode(value),
  );
  expect(warned()).toEqual([]);
});
