// The fields that a schema has removed from a value, and the strings that it has added to it.
import { expect, it } from 'vitest';
import { z } from 'zod';
import { findRecordedSecrets } from '../../../src/workflow/values/recorded-secrets.js';
import { findStrippedFields, withStrippedFields } from '../../../src/workflow/values/stripped-fields.js';

it.each<[string, unknown, unknown, unknown]>([
  ['a nested field', { a: { b: 2 } }, { a: { b: 1, c: 1 }, d: 1 }, { a: { b: 2, c: 1 }, d: 1 }],
  ['a field of each item', [{ a: 2 }], [{ a: 1, b: 1 }], [{ a: 2, b: 1 }]],
  ['nothing in a filtered list', [{ a: 2 }], [{ a: 1, b: 1 }, { a: 2 }], [{ a: 2 }]],
  ['nothing in a list that was a string', [{ a: 1 }], 'x', [{ a: 1 }]],
  ['nothing in an object that was a string', { a: 1 }, 'xy', { a: 1 }],
  ['nothing in a string that was an object', 'x', { a: 1 }, 'x'],
  ['nothing in a string that was a list', 'x', [1], 'x'],
])('a value regains %s', (_, parsed, original, restored) => {
  expect(withStrippedFields(parsed, original)).toEqual(restored);
});

const Order = z.object({ id: z.string(), lines: z.array(z.object({ cents: z.number() })) });

it.each<[string, z.ZodType | undefined, unknown, unknown, string[]]>([
  [
    'undeclared fields',
    Order,
    { tip: 1, lines: [{ bonus: 1 }, { bonus: 2 }] },
    { lines: [{}, {}] },
    ['tip', 'lines.bonus'],
  ],
  ['a declared field that a transform renames', Order, { id: 'a' }, { orderId: 'a' }, []],
  ['an undeclared field that passes', Order, { tip: 1 }, { tip: 1 }, []],
  ['an object that becomes a string', Order, { id: 'a', tip: 1, lines: [{ bonus: 1 }] }, 'a', ['tip', 'lines.bonus']],
  ['an object that becomes nothing', Order, { tip: 1 }, undefined, ['tip']],
  ['an unknown schema that returns a string', z.any(), { tip: 1 }, 'a', []],
  ['an unknown schema that returns an instance', z.any(), { tip: 1 }, { $instance: ['Money', {}] }, []],
  ['an unknown schema that drops a field', z.any(), { tip: 1 }, {}, ['tip']],
  ['a stored date', Order, { id: { $pulsework: 'date', value: 1 } }, { id: {} }, []],
  ['no schema', undefined, { tip: 1 }, {}, []],
])('the stripped fields of %s', (_, schema, original, parsed, paths) => {
  expect(findStrippedFields(schema, original, parsed)).toEqual(paths);
});

const Account = z.object({
  name: z.string(),
  plan: z.string().default('free'),
  key: z.string().default('k'),
  users: z.array(z.object({ role: z.string().default('guest') })),
});

it.each<[string, unknown, unknown, string[], (z.ZodType | undefined)?]>([
  ['a default', {}, { plan: 'free' }, []],
  ['a default in a list', { users: [{}] }, { users: [{ role: 'guest' }] }, []],
  ['a default for null', { plan: null }, { plan: 'free' }, []],
  ['a default of an unknown schema', {}, { plan: 'free' }, [], z.any()],
  ['a default with a suspect name', {}, { key: 'abc' }, ['key']],
  ['an empty default with a suspect name', {}, { key: '' }, []],
  ['a suspect field that was sent', { key: 'abc' }, { key: 'abc' }, []],
  ['a default that is a URL with a password', {}, { plan: 'postgres://app:hunter2@db' }, ['plan']],
  ['an undeclared field', {}, { endpoint: 'abc' }, ['endpoint']],
  ['an undeclared field in a list', { users: [{}] }, { users: [{ endpoint: 'abc' }] }, ['users.0.endpoint']],
  ['a replaced string', { name: 'Ann' }, { name: 'abc' }, ['name']],
  ['a string that became an object', { name: 'Ann' }, { name: { first: 'abc' } }, ['name.first']],
  ['a trimmed string in another case', { name: ' Ann Lee ' }, { name: 'ann-lee' }, []],
  ['a stored date', {}, { at: { $pulsework: 'date', value: '2030' } }, []],
])('the possible secrets in %s', (_, stored, value, paths, schema = Account) => {
  expect(findRecordedSecrets({ value }, stored, schema)).toEqual(paths);
});

it('a default is no secret if the value has no schema', () => {
  expect(findRecordedSecrets({ value: { plan: 'free' } }, {}, undefined)).toEqual([]);
});
