// How a rehearsal compares the values of two releases, and notices the fields that code or a schema misses.
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { FieldUsage } from '../../../../../../src/tools/operations/rehearse/base/field-usage.js';
import {
  AS_PRIMITIVE,
  createWildcard,
  isWildcard,
  watchValue,
  withoutBoxes,
} from '../../../../../../src/tools/operations/rehearse/base/stand-ins.js';
import {
  describePath,
  findDifferences,
  findFlaw,
  showPart,
} from '../../../../../../src/tools/operations/rehearse/base/value-comparison.js';
import { describeMissingPart } from '../../../../../../src/tools/operations/rehearse/projection/missing-parts.js';

const nested = (depth: number, value: unknown): unknown => (depth === 0 ? value : [nested(depth - 1, value)]);

test.each<[string, unknown, unknown, string[]]>([
  ['equal values', { at: new Date(0) }, { at: new Date(0) }, []],
  ['zero and negative zero', 0, -0, []],
  ['an added field', { a: 1 }, { a: 1, b: 2 }, []],
  ['a field that was undefined', { a: undefined }, { a: 1 }, []],
  ['a result that is not known', { a: 1 }, { a: createWildcard() }, []],
  ['a dropped field', { a: 1 }, {}, ['{"a":1} to {"a":undefined}']],
  ['one item of a list', [{ a: 1, b: 1 }], [{ a: 2, b: 1 }], ['[{"a":1}] to [{"a":2}]']],
  ['a longer list', [1], [1, 2], ['[1] to [1,2]']],
  ['a list in place of an object', { 0: 1 }, [1], ['{"0":1} to [1]']],
  ['a number in place of an object', { a: 1 }, 1, ['{"a":1} to 1']],
  ['an object in place of a number', 1, { a: 1 }, ['1 to {"a":1}']],
  ['a set and a map', new Set([1]), new Map([[1, 2]]), ['[1] to [[1,2]]']],
  ['values without JSON', 1n, 2n, ['1n to 2n']],
])('the differences of %s', (_, before, after, shown) => {
  const texts = findDifferences(before, after).map(
    (each) => `${showPart(each.path, each.before)} to ${showPart(each.path, each.after)}`,
  );

  expect(texts).toEqual(shown);
});

test.each<[string, unknown, unknown, string | undefined]>([
  [
    'a new NaN is a flaw, and is named by its path',
    { lines: [{ cents: 1 }] },
    { lines: [{ cents: NaN }] },
    'NaN at lines[].cents',
  ],
  ['an invalid date is a flaw without an earlier value', undefined, { at: new Date(NaN) }, 'an invalid date at at'],
  ['a number that became undefined is a flaw', { a: 1 }, { a: undefined }, 'undefined at a'],
  [
    'a string that now contains "undefined" is a flaw',
    { a: 'for Ann' },
    { a: 'for undefined' },
    'a string that contains "undefined" at a',
  ],
  ['a string that already contained "NaN" is no flaw', { a: 'NaN Ltd' }, { a: 'Dear NaN Ltd' }, undefined],
  ['a changed string is no flaw', { a: 'for Ann' }, { a: 'for Bo' }, undefined],
  ['undefined is no flaw without an earlier value', undefined, { a: 'for undefined', b: undefined }, undefined],
  ['NaN is no flaw where there was null or NaN', { a: null, b: NaN }, { a: NaN, b: NaN }, undefined],
  ['null that became undefined is no flaw', { a: null }, { a: undefined }, undefined],
  ['null that became the string "NaN" is a flaw', { a: null }, { a: 'NaN' }, 'a string that contains "NaN" at a'],
  ['NaN that became undefined is a flaw', { a: NaN }, { a: undefined }, 'undefined at a'],
  ['a changed number is no flaw', { a: 1 }, { a: 2 }, undefined],
  ['a flaw is found ten levels deep', undefined, nested(10, NaN), `NaN at ${'[]'.repeat(10)}`],
  ['a flaw is not sought eleven levels deep', undefined, nested(11, NaN), undefined],
])('%s', (_, before, after, text) => {
  const flaw = findFlaw(before, after);

  expect(flaw && `${flaw.text} at ${describePath(flaw.path)}`).toBe(text);
});

describe('a watched value', () => {
  /** The code reads parts that the value may lack. */
  type Loose = number &
    Loose[] & { readonly [name in 'a' | 'b' | 'fee' | 'cents']: Loose } & {
      readonly [name in 'then' | 'toJSON' | typeof Symbol.asyncIterator]: unknown;
    } & { readonly when: Date; pay(): unknown };
  type Read = (value: Loose) => unknown;

  test.each<[string, unknown, Read, unknown, string[]]>([
    ['a field', { a: { b: 1 } }, (value) => value.a.b + 0, 1, []],
    ['a missing field', { a: {} }, (value) => value.a.b, undefined, ['a.b']],
    ['a field that is null', { a: null }, (value) => value.a, null, ['a']],
    ['a missing field of an item', [{}], (value) => value[0]!.b, undefined, ['[].b']],
    ['an empty value', undefined, (value) => value, undefined, ['']],
    ['an object as a number', { a: {} }, (value) => Number(value.a), NaN, [`a.${AS_PRIMITIVE}`]],
    ['the fields that the engine probes', {}, (value) => value.then ?? value.toJSON, undefined, []],
    ['a symbol', {}, (value) => value[Symbol.iterator], undefined, []],
    ['the methods of a list', [1, 2], (value) => value.length === 2 && value.join(), '1,2', []],
    ['a date', { when: new Date(5) }, (value) => value.when.getTime(), 5, []],
    ['a number', 30, (value) => value + 1, 31, []],
    ['a method of a number', 30, (value) => value.toFixed(1), '30.0', []],
    ['a field of a number', { fee: 30 }, (value) => value.fee.cents, undefined, ['fee.cents']],
    ['a letter of a string', 'ab', (value) => (value[0] as unknown) === 'a', true, []],
  ])('notes what is missing when the code reads %s', (_, value, read, result, paths) => {
    const missing: string[] = [];
    const watched = watchValue(value, { boxes: true, onMissing: (path) => missing.push(path) < 0 });

    expect([read(watched as Loose), missing]).toEqual([result, paths]);
  });

  test.each<[string, unknown, Read, unknown]>([
    ['the number that became a field', 30, (value) => value.cents + 0, 30],
    ['a number for an object', {}, (value) => value + 0, 1],
    ['a wildcard for a missing field', 'ab', (value) => isWildcard(value.cents), true],
    ['a wildcard for an empty value', null, isWildcard, true],
  ])('can supply %s', (_, value, read, result) => {
    expect(read(watchValue(value, { boxes: true, onMissing: () => true }) as Loose)).toBe(result);
  });

  test.each<[string, Read, number]>([
    ['awaits it', (value) => value.then, 0],
    ['looks for a symbol', (value) => value[Symbol.asyncIterator], 0],
    ['serializes it', (value) => JSON.stringify({ value }), 1],
    ['spreads it', (value) => [...value], 1],
    ['adds to it', (value) => value + 1, 1],
    ['calls its method', (value) => value.pay(), 2],
  ])('counts the uses of a wildcard if the code %s', (_, read, expected) => {
    let uses = 0;
    read(createWildcard(() => (uses += 1)) as Loose);

    expect(uses).toBe(expected);
  });

  test('is copied without its boxes, also if it contains itself', () => {
    const wildcard = createWildcard();
    const plain = () => 1;
    const fee = watchValue(30, { boxes: true, onMissing: () => false });
    const value: Record<string, unknown> = { fees: [fee], at: new Date(0), wildcard, plain };
    value['self'] = value;
    let wildcards = 0;

    const copy = withoutBoxes(value, () => (wildcards += 1)) as typeof value;

    expect([copy['fees'], copy['at'], wildcards]).toStrictEqual([[30], new Date(0), 1]);
    expect(copy['self']).toBe(value);
  });
});

test.each([
  ['the input', '', 'the stored input is empty'],
  ['step "fee"', 'cents', 'the code reads "cents", which the recorded value of step "fee" lacks'],
  ['the input', AS_PRIMITIVE, 'the code uses the stored input as a number or string, but it is an object'],
  [
    'the input',
    `fee.${AS_PRIMITIVE}`,
    'the code uses "fee" of the stored input as a number or string, but it is an object',
  ],
])('a missing part of %s at "%s" is explained', (source, path, text) => {
  expect(describeMissingPart({ source, path, needsBoxes: false })).toBe(text);
});

describe('a schema that may have renamed a field', () => {
  const Line = z.object({ rebate: z.number().optional() });
  const WithDefault = z.object({ lines: z.array(z.object({ rebate: z.number().default(0) })) });
  const renamed = (prefix: string) => [
    `ignores their "${prefix}discount", and expects the optional "${prefix}rebate", which none of them has`,
  ];
  const moved = (value: unknown) => ({ rebate: (value as { discount: number }).discount });

  function usageOf(schema: z.ZodType, values: unknown[], parse = (value: unknown) => schema.parse(value)) {
    const usage = new FieldUsage();
    for (const value of values) usage.add(schema, value, parse(value));
    return usage;
  }

  test.each<[string, z.ZodType, unknown[], string[], ((value: unknown) => unknown)?]>([
    ['at the top', Line, [{ discount: 1 }], renamed('')],
    [
      'that has the name of a built-in property',
      Line,
      [{ constructor: 1 }],
      renamed('').map((text) => text.replace('discount', 'constructor')),
    ],
    ['in the items of a list', z.object({ lines: z.array(Line) }), [{ lines: [{ discount: 1 }] }], renamed('lines.')],
    ['whose output is no object', Line, [{ discount: 1 }], renamed(''), () => undefined],
    ['beside an equal value', Line.extend({ id: z.number() }), [{ id: 1, discount: 1 }], renamed('')],
    ['that one value already has', Line, [{ discount: 1 }, { rebate: 1 }], []],
    ['without an ignored field', Line, [{}], []],
    ['that the schema itself moves', Line, [{ discount: 1 }], [], moved],
    ['inside a value that is null', z.object({ line: Line.nullable() }), [{ line: null }], []],
  ])('is judged for a field %s', (_, schema, values, renames, parse) => {
    expect(usageOf(schema, values, parse).describeRenames()).toEqual(renames);
  });

  test.each<[string, unknown, string[]]>([
    ['is no rename if the running release produced the same value', { lines: [{ rebate: 0 }] }, []],
    ['is a rename if the running release produced another value', { lines: [{ rebate: 5 }] }, renamed('lines.')],
    ['is a rename if the same value was only at other paths', { rebate: 0, other: { rebate: 0 } }, renamed('lines.')],
    ['is a rename if the earlier output is unknown', undefined, renamed('lines.')],
  ])('%s', (_, earlier, renames) => {
    const usage = usageOf(WithDefault, [{ lines: [{ discount: 1 }] }]);

    usage.compareOutputs(earlier, { rebate: 0, lines: [{ rebate: 0 }] });

    expect(usage.describeRenames()).toEqual(renames);
  });
});

test('a missing value is shown as "undefined"', () => {
  expect(showPart([], undefined)).toBe('undefined');
});

test('a missing field is noticed inside the callback of an array method', () => {
  const missing: string[] = [];
  const onMissing = (path: string) => missing.push(path) < 0;
  const lines = watchValue([{}], { boxes: false, onMissing }) as { cents?: number }[];

  expect([lines.map(({ cents }) => cents), missing]).toEqual([[undefined], ['[].cents']]);
});
