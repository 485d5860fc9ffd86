// For random validators, a handler receives what the validator returns for the published value.
import { inspect } from 'node:util';
import { expect, it } from 'vitest';
import { avroCodec } from '../../../../src/avro.js';
import { jsonSchemaCodec } from '../../../../src/schemas.js';
import { sampleSize } from '../../../support/sample.js';
import { RandomValidators } from '../random-validators.js';

const VALUES_PER_VALIDATOR = 20;
const UNSUPPORTED_VALIDATOR = /payload\.\S+ is nullable and has a default that is not a simple value/;
const UNWRITABLE_DEFAULT = /^TypeError: [abc]\S* must be set, because its default cannot be written/;

/** @param allowsNull Avro writes null for a missing `.nullish()` field. */
function isSame(wanted: unknown, got: unknown, allowsNull: boolean): boolean {
  if (wanted === undefined && got === null) return allowsNull;
  if (wanted instanceof Date) return got instanceof Date && got.getTime() === wanted.getTime();
  if (typeof wanted !== 'object' || typeof got !== 'object' || wanted === null || got === null) return wanted === got;
  return Object.keys({ ...wanted, ...got }).every((key) =>
    isSame(Reflect.get(wanted, key), Reflect.get(got, key), allowsNull),
  );
}

it.each([
  ['Avro', avroCodec],
  ['JSON', jsonSchemaCodec],
])('the %s codec returns each value unchanged, or names the default that it cannot write', (format, createCodec) => {
  const failures: string[] = [];
  for (let seed = 1, trips = 0; trips < sampleSize(2_000, 30_000) && failures.length < 10; seed++) {
    const validators = new RandomValidators(seed);
    const { validator, sample } = validators.object();
    let codec;
    try {
      codec = createCodec(validator, { name: 'shop.Order' });
    } catch (error) {
      if (!UNSUPPORTED_VALIDATOR.test(String(error))) failures.push(`seed ${seed}: ${String(error)}`);
      continue;
    }
    for (const value of Array.from({ length: VALUES_PER_VALIDATOR }, sample)) {
      trips++;
      try {
        const wanted = validator.parse(value);
        const got = validator.parse(codec.decode(codec.encode(value)));
        if (!isSame(wanted, got, format === 'Avro')) throw new Error(inspect({ value, wanted, got }, { depth: 9 }));
      } catch (error) {
        if (validators.hasOneWayTransform && UNWRITABLE_DEFAULT.test(String(error))) continue;
        failures.push(`seed ${seed}: ${String(error)}`);
        break;
      }
    }
  }

  expect(failures).toEqual([]);
});
