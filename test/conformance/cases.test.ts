// Checks the coverage of the conformance suite, and the required fields of each case.
import { ConformanceFailure, conformanceCases, workflowStoreCases, type ConformanceCase } from 'pulsework/testing';
import { missingFor } from '../../src/testing/conformance/transport/conformance-case.js';
import { expect, it } from 'vitest';
import { sectionOf, tableRows } from '../architecture/markdown.js';
import { textOf } from '../architecture/source-files.js';
import { expectEqual } from '../../src/testing/conformance/transport/expectations.js';

/** Every number of the series that brokers and clients follow, from the first to the last of each run. */
const NUMBERS = numbersOf(
  'N 1-33',
  'A 1-21',
  'D 1-23',
  'K 1-15',
  'Y 1-9 20-26',
  'T 2-3 7-7 10-12 14-17 19-19',
  'S 1-6 10-13 20-30 40-46',
  'G 1-23',
);

const PAGE = 'test/conformance/rules.md';
const COVERAGE = sectionOf(PAGE, 'Conformance coverage');
/** Rules without a conformance case, each with the rest of its table row. */
const NOT_COVERED = rulesIn(COVERAGE);
/** The rules that code and tests name. */
const IN_USE = rulesIn(textOf(PAGE).replace(COVERAGE, ''));

const numbersOfCase = ({ rules }: ConformanceCase): readonly string[] => rules.map((rule) => rule.slice(0, 4));
const COVERED = new Set(conformanceCases.flatMap(numbersOfCase));

it('every specified broker rule has a conformance case or a documented exemption, and no case cites an unknown rule', () => {
  const named = [...COVERED, ...NOT_COVERED.keys()];
  expect(
    NUMBERS.filter((number) => !named.includes(number)),
    'without a case or a reason',
  ).toEqual([]);
  expect(
    named.filter((number) => !NUMBERS.includes(number)),
    'unknown',
  ).toEqual([]);
  expect(
    [...NOT_COVERED.keys()].filter((number) => COVERED.has(number)),
    'has a case, but is documented as having none',
  ).toEqual([]);
});

it('every specified client rule without a conformance case is mapped to a test file that cites the rule', () => {
  const elsewhere = [...NOT_COVERED].map(([number, row]) => ({ number, file: /`(test\/\S+)`/.exec(row)?.[1] }));
  const tested = elsewhere.filter(({ file }) => file !== undefined);
  expect(
    tested.filter(({ number, file = '' }) => !textOf(file).includes(number)),
    'not in its test',
  ).toEqual([]);
  expect(
    tested.filter(({ number }) => !IN_USE.has(number)),
    'tested, but no rule',
  ).toEqual([]);
  const others = elsewhere.filter(({ file }) => file === undefined);
  expect(
    others.filter(({ number }) => IN_USE.has(number)),
    'a rule without a test',
  ).toEqual([]);
});

it('at least 150 conformance cases cite a specification rule, and all case titles are unique', () => {
  expect(conformanceCases.filter(({ rules }) => rules.length > 0).length).toBeGreaterThanOrEqual(150);
  const titles = conformanceCases.map(({ title }) => title);
  expect(new Set(titles).size).toBe(titles.length);
});

it.each([
  ['transport', conformanceCases],
  ['workflow-store', workflowStoreCases],
])(
  'the %s suite still has every case title of earlier releases, and its case descriptions are unique',
  (suite, cases) => {
    const titles = new Set(cases.map(({ title }) => title));
    const released = textOf(`test/conformance/released-${suite}-titles.txt`).trim().split('\n');
    expect(released.filter((title) => !titles.has(title))).toEqual([]);
    expect(new Set(cases.map(({ description }) => description)).size).toBe(cases.length);
  },
);

it('every rule that a conformance case cites has a description', () => {
  const bare = conformanceCases
    .flatMap(({ rules }) => rules)
    .filter((rule) => !/^[NADKYTSG]-\d{2}: \S.{10,}$/.test(rule));
  expect(bare).toEqual([]);
});

it('the conformance suite has cases for every subscription type', () => {
  for (const type of ['exclusive', 'failover', 'shared', 'key-shared']) {
    expect(conformanceCases.filter(({ title }) => title.includes(`${type}:`)).length, type).toBeGreaterThan(10);
  }
});

it('every conformance case that is skipped in real time gives a reason', () => {
  const elsewhere = conformanceCases.filter(({ realTime = 'gate' }) => realTime !== 'gate');
  expect(elsewhere.length).toBeGreaterThan(0);
  const silent = elsewhere.filter(({ realTime }) => typeof realTime === 'object' && !/\w+ \w+/.test(realTime.reason));
  expect(silent).toEqual([]);
});

it('missingFor lists the capabilities that a transport or its harness lacks', () => {
  const harness: Parameters<typeof missingFor>[2] = { statistics: () => Promise.reject(new Error()) };
  const conformanceCase = {
    title: 'needs much',
    rules: [],
    needs: ['producer-batches', 'statistics', 'unload', 'grow', 'flow-pause', 'ack-receipts'],
    run: () => Promise.resolve(),
  } as const;
  const missing = missingFor(conformanceCase, new Set(['ack-receipts']), harness);
  expect(missing).toBe('the transport or its harness lacks producer-batches, unload, grow, flow-pause');
});

it('expectEqual compares bytes, arrays and objects by value', () => {
  const equal = { name: 'a', bytes: Uint8Array.of(1, 2), list: [1, undefined] };
  expect(() => expectEqual(equal, { list: [1, undefined], bytes: Uint8Array.of(1, 2), name: 'a' }, 'x')).not.toThrow();
  expect(() => expectEqual([Uint8Array.of(1)], [[1]], 'the bytes')).toThrow(
    new ConformanceFailure('the bytes: expected [[1]], got [bytes [1]]'),
  );
  expect(() => expectEqual(null, 'null', 'x')).toThrow(ConformanceFailure);
});

/** `numbersOf('A 1-3 20-21')` is. */
function numbersOf(...series: readonly string[]): readonly string[] {
  return series.flatMap((text) => {
    const [letter = '', ...runs] = text.split(' ');
    return runs.flatMap((run) => {
      const [first = NaN, last = NaN] = run.split('-').map(Number);
      return Array.from({ length: last - first + 1 }, (_, i) => `${letter}-${String(first + i).padStart(2, '0')}`);
    });
  });
}

function rulesIn(text: string): ReadonlyMap<string, string> {
  return new Map(
    tableRows(text).flatMap(([numbers = '', ...rest]) =>
      numbers.split(', ').map((number) => [number, rest.join(' ')] as const),
    ),
  );
}
