// Every check of a value does work in proportion to the value, whatever its shape.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { describe, expect, it } from 'vitest';
import { hideRoundedIntegers, revealRoundedIntegers } from '../../../src/core/message/rounded-integers.js';
import { topic } from '../../../src/index.js';
import { parseExactJson } from '../../../src/tools/operations/workflows/exact-json.js';
import { encodePayload } from '../../../src/handlers/base/payload-encoder.js';
import { findDroppedGetter } from '../../../src/workflow/define/dropped-getters.js';
import { findLostGetters } from '../../../src/workflow/define/lost-getters.js';
import { deepCopyData, fromStoredValue, toStoredValue } from '../../../src/workflow/define/plain-value.js';
import { findAddedFields } from '../../../src/workflow/values/added-fields.js';
import { parseOnce, readParsed, withMissingFields } from '../../../src/workflow/values/parsed-values.js';
import { findRecordedSecrets } from '../../../src/workflow/values/recorded-secrets.js';
import { findStrippedFields, withStrippedFields } from '../../../src/workflow/values/stripped-fields.js';
import { findRepeatedTransform, findTransformedFields } from '../../../src/workflow/values/transformed-fields.js';
import { countWork, type Work } from '../../support/count-work.js';
import { sampleSize } from '../../support/sample.js';
import { scattered } from '../../support/seeded.js';

const SMALL_SIZE = 200;
const ROWS_PER_LEVEL = 10;
const MAX_GROWTH = 15;
/** A count below this is noise, such as the allocations of the measurement. */
const NOISE: Work = { allocatedBytes: 50_000, searchedItems: SMALL_SIZE };

/** Builds a value from `size` rows. Equal arguments give the same structure. */
type Shape = (size: number, seed: number, row: (n: number) => unknown) => unknown;

const rowsOf = (size: number, row: (n: number) => unknown): unknown[] => Array.from({ length: size }, (_, n) => row(n));

function nameFor(seed: number): string {
  return scattered(seed)().toString(36).slice(2);
}

const SHAPES: Readonly<Record<string, Shape>> = {
  wide: (size, seed, row) => Object.fromEntries(rowsOf(size, row).map((each, n) => [`${nameFor(seed)}${n}`, each])),
  repetitive: (size, seed, row) => ({ [nameFor(seed)]: rowsOf(size, (n) => [row(n % 3)]) }),
  deep(size, seed, row) {
    const random = scattered(seed);
    let value: unknown = rowsOf(size, row);
    for (let level = 0; level < size / ROWS_PER_LEVEL; level++) {
      value = random() < 0.3 ? [value] : { [nameFor(seed)]: value };
    }
    return value;
  },
  'long-named': (size, seed, row) => ({ [nameFor(seed).repeat(size)]: SHAPES['wide']!(size, seed, row) }),
};

/** Like a recursive schema, it replaces each row, which is an object with the field `n`. */
function schemaOf(map: (row: { readonly n: number }) => unknown): StandardSchemaV1 {
  const parse = (value: unknown): unknown => {
    if (Array.isArray(value)) return value.map(parse);
    if ('n' in (value as object)) return map(value as { n: number });
    return Object.fromEntries(Object.entries(value as object).map(([name, part]) => [name, parse(part)]));
  };
  return { '~standard': { version: 1, vendor: 'test', validate: (value) => ({ value: parse(value) }) } };
}

class Money {
  constructor(readonly cents: number) {}
}

const COUNTRY = { name: 'France', vat: 20 };
const row = (n: number) => ({ n: n + 0.5 });

interface Check {
  /** Prepares the input, and returns the work to measure. */
  readonly prepare: (build: (row: (n: number) => unknown) => unknown) => () => unknown;
  /** The history stores the whole path of each such finding, so its size is not that of the value. */
  readonly storesPaths?: true;
}

const CHECKS: Readonly<Record<string, Check>> = {
  'hiding rounded integers': {
    prepare(build) {
      const text = JSON.stringify(build((n) => [n, 'ID'])).replaceAll('"ID"', '12345678901234567891');
      const value: unknown = JSON.parse(text);
      const bytes = Buffer.from(text);
      return () => {
        hideRoundedIntegers(value, bytes);
        return revealRoundedIntegers(value);
      };
    },
  },
  'finding what JSON drops from a message': {
    prepare(build) {
      const stripping = topic('out', { payload: schemaOf(({ n }) => ({ n })) });
      const message = stripping.message(build((n) => ({ n, ratio: NaN, at: new Date(n) })));
      return () => encodePayload(message, undefined);
    },
  },
  'storing, copying and reading a value': {
    prepare(build) {
      const value = build((n) => ({ n, at: new Date(n), price: new Money(n) }));
      return () => [fromStoredValue(toStoredValue(deepCopyData(value), 'it')), findLostGetters(value)];
    },
  },
  'finding dropped getters': {
    prepare(build) {
      const given = build(row);
      const checked = build(row);
      const received = build(row);
      return () => findDroppedGetter(given, checked, received);
    },
  },
  'parsing with instances and collections': {
    prepare(build) {
      const schema = schemaOf(({ n }) => ({ price: new Money(n), tags: new Set([n]) }));
      const stored = build(row);
      return () => parseAndRead(schema, stored);
    },
  },
  'parsing with a lookup': {
    storesPaths: true,
    prepare(build) {
      const schema = schemaOf(({ n }) => ({ n, country: COUNTRY }));
      const stored = build((n) => ({ n, country: 'FR' }));
      return () => parseAndRead(schema, stored);
    },
  },
  'finding recorded secrets': {
    prepare(build) {
      const stored = build(row);
      const value = build((n) => ({ ...row(n), token: 'secret' }));
      return () => findRecordedSecrets({ value }, stored, undefined);
    },
  },
  'finding and restoring stripped fields': {
    prepare(build) {
      const original = build((n) => ({ n, [`extra${n}`]: n }));
      const parsed = build((n) => ({ n }));
      return () => [
        findStrippedFields(schemaOf(Object), original, parsed),
        withStrippedFields(parsed, original),
        withMissingFields(parsed, original),
      ];
    },
  },
  'finding added fields': {
    storesPaths: true,
    prepare(build) {
      const recorded = build(row);
      const current = build((n) => ({ ...row(n), unit: 'kg' }));
      return () => findAddedFields(recorded, current);
    },
  },
  'finding a repeated transform': {
    prepare(build) {
      const schema = schemaOf(({ n }) => ({ n: n * 100 }));
      const euros = build(row);
      const cents = build((n) => ({ n: row(n).n * 100 }));
      return async () =>
        expect(await findRepeatedTransform(schema, cents, findTransformedFields(euros, cents))).toBeDefined();
    },
  },
  "reading an operator's JSON": {
    prepare(build) {
      const text = JSON.stringify(build(row));
      return () => parseExactJson(text);
    },
  },
};

async function parseAndRead(schema: StandardSchemaV1, stored: unknown): Promise<unknown> {
  const checked = await parseOnce(schema, stored);
  if ('problem' in checked || checked.parsed?.value === undefined) throw new Error('the output was not recorded');
  return [await readParsed(schema, stored, checked.parsed), findRecordedSecrets(checked.parsed, stored, undefined)];
}

/** Compiling allocates too, so the least of several counts is that of the check itself. */
async function workOf({ prepare }: Check, shape: Shape, size: number, seed: number): Promise<Work> {
  const counts: Work[] = [];
  for (let round = 0; round < 2; round++) counts.push(await countWork(prepare((each) => shape(size, seed, each))));
  return {
    allocatedBytes: Math.max(NOISE.allocatedBytes, Math.min(...counts.map(({ allocatedBytes }) => allocatedBytes))),
    searchedItems: Math.max(NOISE.searchedItems, Math.min(...counts.map(({ searchedItems }) => searchedItems))),
  };
}

describe.each(Object.entries(CHECKS))('%s', (_, check) => {
  const shapes = Object.entries(SHAPES).filter(([name]) => !(check.storesPaths && name === 'deep'));

  it.each(shapes)(
    `costs at most ${MAX_GROWTH} times as much for a %s value of ten times the size`,
    async (_name, shape) => {
      for (let seed = 1; seed <= sampleSize(1, 3); seed++) {
        const small = await workOf(check, shape, SMALL_SIZE, seed);
        const large = await workOf(check, shape, 10 * SMALL_SIZE, seed);

        expect(large.allocatedBytes / small.allocatedBytes, `bytes, seed ${seed}`).toBeLessThanOrEqual(MAX_GROWTH);
        expect(large.searchedItems / small.searchedItems, `searches, seed ${seed}`).toBeLessThanOrEqual(MAX_GROWTH);
      }
    },
  );
});
