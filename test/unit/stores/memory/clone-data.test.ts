// The copies of the memory workflow store, compared with `structuredClone`.
import { expect, it } from 'vitest';
import { cloneData } from '../../../../src/stores/memory/clone-data.js';

const cycle: Record<string, unknown> = {};
Object.assign(cycle, { left: cycle, right: cycle });

it.each<[string, unknown]>([
  ['JSON data', { list: [1, -0, 'a', null, { yes: true }], missing: undefined }],
  ['a __proto__ key', JSON.parse('{"__proto__":{"a":1}}')],
  ['a symbol key', { [Symbol('hidden')]: 1 }],
  ['an object without a prototype', Object.create(null)],
  ['built-in classes', [new Date(0), new Map([[1, 2]]), Uint8Array.of(1)]],
  ['a cycle', cycle],
])('cloneData copies %s as structuredClone does', (_, inner) => {
  const copy = cloneData([{ inner }]);

  expect(copy).toStrictEqual(structuredClone([{ inner }]));
  expect(copy[0]?.inner).not.toBe(inner);
});

it('cloneData rejects a function', () => {
  expect(() => cloneData({ run: () => 1 })).toThrow('could not be cloned');
});

it('cloneData rejects a symbol', () => {
  expect(() => cloneData({ kind: Symbol('kind') })).toThrow('could not be cloned');
});
