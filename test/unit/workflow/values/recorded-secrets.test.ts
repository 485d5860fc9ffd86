// The strings that a schema adds to a history and that may be secrets.
import { expect, it } from 'vitest';
import { z } from 'zod';
import { findRecordedSecrets } from '../../../../src/workflow/values/recorded-secrets.js';

const Order = z.object({ id: z.string(), mode: z.string(), lines: z.array(z.object({ unit: z.string() })) });

it.each<[string, unknown, unknown, string[]]>([
  ['a default', { id: 'a' }, { id: 'a', mode: 'fast' }, []],
  ['a default in a list', { lines: [{}] }, { lines: [{ unit: 'kg' }] }, []],
  ['a changed case', { id: 'a b' }, { id: 'A B' }, []],
  ['a secret that was sent', { password: 'x' }, { password: 'x' }, []],
  ['an empty credential', {}, { password: '' }, []],
  ['a credential', {}, { password: 'x' }, ['password']],
  ['a URL with a password', {}, { mode: 'db://me:x@host' }, ['mode']],
  ['an undeclared field', { id: 'a' }, { id: 'a', client: 'x' }, ['client']],
  ['an undeclared field in a list', { lines: [{}] }, { lines: [{ client: 'x' }] }, ['lines.0.client']],
  ['a string that replaces an object', { mode: {} }, { mode: 'x' }, ['mode']],
  ['a default in an instance', { id: 'a' }, { $instance: { fields: { id: 'a', mode: 'fast' } } }, []],
])('only an added string that may be a secret is reported: %s', (_, stored, value, paths) => {
  expect(findRecordedSecrets({ value }, stored, Order)).toEqual(paths);
});
