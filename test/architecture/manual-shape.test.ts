// Keeps the manual short enough to read, and every page of it reachable.
import { expect, it } from 'vitest';
import { manualPages } from './markdown.js';
import { textOf } from './source-files.js';

const pages = manualPages.filter((path) => /^docs\/(?!internals\/|upgrading\/)/.test(path));
const wordsOf = (path: string): number => textOf(path).trim().split(/\s+/).length;

it('the manual has at most 55 pages and 75,000 words', () => {
  expect(pages.length).toBeLessThanOrEqual(55);
  expect(pages.reduce((sum, path) => sum + wordsOf(path), 0)).toBeLessThanOrEqual(75_000);
});

it('no page has more than 3,600 words', () => {
  expect(pages.filter((path) => wordsOf(path) > 3_600)).toEqual([]);
});

it('the index links to every page', () => {
  const index = textOf('docs/README.md');
  const others = manualPages.filter((path) => !path.endsWith('README.md'));

  expect(others.filter((path) => !index.includes(`](${path.replace('docs/', '')})`))).toEqual([]);
});

it('each removed page redirects to a page that exists', () => {
  const moves = Object.entries(JSON.parse(textOf('site/moved-pages.json')) as Record<string, string>);

  expect(moves).toContainEqual(['docs/guides/outbox.md', expect.stringContaining('docs/guides/idempotency.md')]);
  expect(moves.filter(([from, to]) => manualPages.includes(from) || !manualPages.includes(to.split('#')[0]!))).toEqual(
    [],
  );
});
