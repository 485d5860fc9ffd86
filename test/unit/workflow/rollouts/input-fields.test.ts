// Finding the field of an input that a worker's schema does not know.
import { expect, it } from 'vitest';
import { findUnknownField } from '../../../../src/workflow/rollouts/input-fields.js';

const own = { items: { sku: {} }, notes: {} };
const later = { items: { sku: {}, colour: {} } };

it.each<{ name: string; input: unknown; unknown: string | undefined }>([
  { name: 'known fields', input: { items: [{ sku: 'a' }] }, unknown: undefined },
  { name: 'any field below a leaf', input: { notes: { gift: true } }, unknown: undefined },
  { name: 'a new field of a later item', input: { items: [{ sku: 'a' }, [{ colour: 'red' }]] }, unknown: 'colour' },
  { name: 'a field that every object inherits', input: { constructor: 1 }, unknown: 'constructor' },
])('an input with $name has the unknown field $unknown', ({ input, unknown }) => {
  expect(findUnknownField(input, own)).toBe(unknown);
});

it('with other releases, only a field that one of them knows counts', () => {
  const input = { typo: 1, items: [{ size: 'L', colour: 'red' }] };

  expect(findUnknownField(input, own, [later])).toBe('colour');
  expect(findUnknownField(input, own, [])).toBeUndefined();
  expect(findUnknownField([input], own, [])).toBeUndefined();
});
