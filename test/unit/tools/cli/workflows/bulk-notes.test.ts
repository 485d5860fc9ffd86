// A bulk command prints equal notes once.
import { expect, it } from 'vitest';
import { mergeLeftOut, mergeReasons, mergeWarnings } from '../../../../../src/tools/cli/workflows/bulk-notes.js';

const orders = (...texts: string[]) => texts.map((text, index) => ({ name: 'order', id: `o-${index + 1}`, text }));

it('counts the workflows that share a warning', () => {
  expect(mergeWarnings(orders('old', 'rare', 'old', 'old'), ({ text }) => [text, undefined])).toEqual([
    'o-1 and 2 more: old',
    'o-2: rare',
  ]);
});

it('names each workflow that is left out', () => {
  expect(mergeLeftOut(orders('paused', 'child', 'paused'), ({ text }) => text)).toEqual([
    'Left out o-1, o-3: paused',
    'Left out o-2: child',
  ]);
});

it('merges the reasons that differ only in their workflow', () => {
  const skipped = orders('is paused', 'has ended', 'is paused').map(({ name, id, text }) => ({
    name,
    id,
    reason: `workflow "order" "${id}" ${text}`,
  }));

  expect(mergeReasons(skipped)).toEqual([
    'o-1, o-3: each workflow "order" is paused',
    'workflow "order" "o-2" has ended',
  ]);
});
