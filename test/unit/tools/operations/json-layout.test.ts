// The indentation of JSON text.
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { indent, indentedSize } from '../../../../src/tools/operations/json-layout.js';

it('JSON with any white space is indented as JSON.stringify indents it', async () => {
  const property = fc.property(fc.jsonValue(), fc.constantFrom('', '\t', ' \r\n'), (value, space) => {
    const json = Buffer.from(JSON.stringify(value, undefined, space));
    const expected = JSON.stringify(value, undefined, 2);

    expect(indent(json)).toBe(expected);
    expect(indentedSize(json)).toBe(Buffer.byteLength(expected));
  });
  await fc.assert(property, { seed: 1 });
});

it('indenting keeps the digits of a number, and an empty array on one line', () => {
  expect(indent(Buffer.from('[9007199254740993 , 1.50,[ \n]]'))).toBe('[\n  9007199254740993,\n  1.50,\n  []\n]');
});

it('a text of several chunks is indented across their boundaries', () => {
  const value = Array.from({ length: 5_000 }, (_, at) => [{}, `"${at}\\`]);

  expect(indent(Buffer.from(JSON.stringify(value)))).toBe(JSON.stringify(value, undefined, 2));
});

it('lines below the deepest allowed level are indented no further', () => {
  expect(indent(Buffer.from('[[1]]'), 1)).toBe('[\n  [\n  1\n  ]\n]');
});
