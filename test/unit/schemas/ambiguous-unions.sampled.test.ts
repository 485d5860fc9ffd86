// For random definitions, a value that is read and written again keeps each branch, or the codec has warned of that union.
import avsc from 'avsc';
import { expect, it, vi } from 'vitest';
import { avroCodec } from '../../../src/avro.js';
import * as warnings from '../../../src/system/process-warning.js';
import { sampleSize } from '../../support/sample.js';
import { RandomDefinitions, record } from './random-definitions.js';

const VALUES_PER_DEFINITION = 12;
type Parts = Readonly<Record<string, unknown>>;

function createWithWarning(type: unknown, namedUnions?: boolean) {
  const warn = vi.spyOn(warnings, 'emitWarningOnce').mockReturnValue();
  try {
    return { codec: avroCodec(record('Root', { a: type }), { namedUnions }), warning: warn.mock.lastCall?.[1] ?? '' };
  } finally {
    warn.mockRestore();
  }
}

/** The record fields whose unions have another branch. Both values have avsc's form, with a class for each record. */
function changedFields(sent: unknown, returned: unknown, field: string): string[] {
  if (typeof sent !== 'object' || sent === null || Buffer.isBuffer(sent)) return [];
  const { name } = sent.constructor;
  return Object.entries(sent).flatMap(([key, part]) =>
    key in Object(returned)
      ? changedFields(part, (returned as Parts)[key], /^(Root|Record\d+)$/.test(name) ? `${name}.${key}` : field)
      : field,
  );
}

it.each([undefined, true])('no branch changes without a warning, with namedUnions: %s', (namedUnions) => {
  const definitions = sampleSize(150, 3_000);
  const failures: string[] = [];
  let changes = 0;
  let quietDefinitions = 0;
  for (let seed = 1; seed <= definitions; seed++) {
    const { definition, sample } = new RandomDefinitions(seed).union(seed % 3);
    const peer = avsc.Type.forSchema(record('Root', { a: definition }) as avsc.Schema, { wrapUnions: true });
    const { codec, warning } = createWithWarning(definition, namedUnions);
    if (warning === '') quietDefinitions++;
    for (const sent of Array.from({ length: VALUES_PER_DEFINITION }, () => peer.toBuffer({ a: sample() }))) {
      try {
        const returned = Buffer.from(codec.encode(codec.decode(sent)));
        const fields = changedFields(peer.fromBuffer(sent), peer.fromBuffer(returned), '');
        changes += fields.length;
        expect(fields.filter((field) => !warning.includes(` in ${field}`))).toEqual([]);
        expect(returned.equals(sent)).toBe(fields.length === 0);
      } catch (error) {
        // A map has no name, so it is rejected if several records accept it.
        if (!String(error).includes('"$type"') || !warning.includes('map and')) {
          failures.push(`seed ${seed}: ${String(error)}`);
        }
      }
    }
  }

  expect(failures).toEqual([]);
  expect(changes).toBeGreaterThan(0);
  expect(quietDefinitions).toBeGreaterThan(definitions / 2);
});

it('a union of null and one other type never warns', () => {
  for (let seed = 1; seed <= sampleSize(30, 300); seed++) {
    const branches = new RandomDefinitions(seed).union(seed % 2).definition as Parts[];
    // A union inside an array or map would be reported under the same field.
    for (const branch of branches.filter(
      ({ type, items, values }) => type !== 'null' && !Array.isArray(items ?? values),
    )) {
      expect(createWithWarning(['null', branch]).warning).not.toContain('in Root.a');
    }
  }
});
