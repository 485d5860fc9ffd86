import { expect, it } from 'vitest';
import { findRoundedIntegers } from '../../../../src/runtime/base/rounded-integers.js';

const fieldIn = (text: string) => findRoundedIntegers(JSON.parse(text), Buffer.from(text))?.firstFieldPath;
/** The bytes are probed at fixed distances, so each case is tried at every alignment. */
const atEachOffset = (json: string) => Array.from({ length: 40 }, (_, spaces) => fieldIn(' '.repeat(spaces) + json));

it.each([
  ['9007199254740993', 'payload'],
  ['-9007199254740993', 'payload'],
  ['{"a":[1,{"id":12345678901234567891}],"b":2}', 'payload.a[].id'],
  ['{"ref":"123456789012345","id":9007199254740993}', 'payload.id'],
])('the precision loss check names the field whose integer would be rounded in %s', (json, field) => {
  expect(new Set(atEachOffset(json))).toEqual(new Set([field]));
});

it.each([
  '9007199254740991',
  '9007199254740992',
  '"9007199254740993"',
  '[1e300,123456789012345]',
  '0.12345678901234567',
])('the precision loss check finds no rounded integer in %s', (json) => {
  expect(new Set(atEachOffset(json))).toEqual(new Set([undefined]));
});
