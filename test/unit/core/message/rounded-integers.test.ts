import { expect, it } from 'vitest';
import { hideRoundedIntegers, revealRoundedIntegers } from '../../../../src/core/message/rounded-integers.js';

function parse(text: string): unknown {
  const value: unknown = JSON.parse(text);
  hideRoundedIntegers(value, Buffer.from(text));
  return value;
}

/** The first field that cannot be read. */
function fieldIn(text: string): string | undefined {
  try {
    JSON.stringify(parse(text));
    return undefined;
  } catch (error) {
    return (error as Error).message.split(' ')[0];
  }
}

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

it('a rounded field can be replaced', () => {
  const order = parse('{"id":9007199254740993}') as { id: unknown };
  order.id = 'A-1';

  expect(order).toEqual({ id: 'A-1' });
});

it('a rounded field is hidden in an object that a custom codec has put in two places', () => {
  const text = '{"shipping":{"id":9007199254740993}}';
  const { shipping } = JSON.parse(text) as { shipping: { id: number } };
  const order = { shipping, billing: shipping };

  hideRoundedIntegers(order, Buffer.from(text));

  expect(() => order.billing.id).toThrow('is an integer above');
});

it('a rounded field is hidden in a value whose parts a custom codec has linked to their parent', () => {
  const text = '{"id":9007199254740993,"line":{}}';
  const order = JSON.parse(text) as { id: number; line: { order?: unknown } };
  order.line.order = order;

  hideRoundedIntegers(order, Buffer.from(text));

  expect(() => order.id).toThrow('payload.id is an integer above');
});

it('revealing copies a payload with its rounded integers, and lists them', () => {
  const found = new Set<number>();

  expect(revealRoundedIntegers(parse('{"ids":[1,9007199254740993]}'), found)).toEqual({ ids: [1, 2 ** 53] });
  expect([...found]).toEqual([2 ** 53]);
});
