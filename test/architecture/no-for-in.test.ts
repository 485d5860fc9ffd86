// Node 24 and 26 can discard and recompile a function with a `for…in` loop without end. That depends on the shapes of
// the first objects that it sees, so a benchmark can miss it. Loop over `Object.keys` instead.
import { expect, it } from 'vitest';
import { filesUnder, isTypeScript, textOf } from './source-files.js';

const FOR_IN_PATTERN = /\bfor \((const |let )?\w+ in /;

it('the source has no for…in loop', () => {
  const files = filesUnder('src', 'decorators').filter(isTypeScript);

  expect(files.filter((path) => FOR_IN_PATTERN.test(textOf(path)))).toEqual([]);
});
