// Values whose shape differs from what a schema or an object literal would give.
import { expect, it } from 'vitest';
import { deepCopyData, fromStoredValue, toStoredValue } from '../../../../../src/workflow/define/plain-value.js';
import { withStrippedFields } from '../../../../../src/workflow/values/stripped-fields.js';
import { findTransformedFields } from '../../../../../src/workflow/values/transformed-fields.js';

it('a list that a schema has made from an object stays as it is', () => {
  expect(withStrippedFields([{ id: 1 }], { length: 1, 0: { other: 2 } })).toEqual([{ id: 1 }]);
});

it('a string that a schema has turned into an object is one transformed field', () => {
  expect(findTransformedFields({ at: 'ab' }, { at: { day: 1 } })).toEqual([{ before: 'ab', after: { day: 1 } }]);
});

it('a field named __proto__ is stored as a field, and does not change the prototype', () => {
  const json = '{"__proto__":{"isAdmin":true}}';
  const value = fromStoredValue(toStoredValue({ at: new Date(0), body: JSON.parse(json) as unknown }, 'the input')) as {
    body: object;
  };

  expect([JSON.stringify(value.body), 'isAdmin' in value.body]).toEqual([json, false]);
});

it('a chain of 1,700 nested objects can be stored', () => {
  let chain: unknown = 'end';
  for (let depth = 0; depth < 1_700; depth++) chain = { next: chain };

  expect(JSON.stringify(toStoredValue(chain, 'the result'))).toBe(JSON.stringify(chain));
});

class Money {
  readonly #cents = 500;
  euros(): number {
    return this.#cents / 100;
  }
}

it('an instance with only private fields cannot be stored', () => {
  expect(() => toStoredValue(new Money(), 'the input')).toThrow(
    expect.objectContaining({ code: 'WORKFLOW_VALUE_INVALID' }),
  );
});

it('an instance keeps its methods in the copy of a value', () => {
  expect(deepCopyData({ price: new Money() }).price.euros()).toBe(5);
});
