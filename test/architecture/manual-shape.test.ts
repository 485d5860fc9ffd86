// Keeps every page of the manual reachable.
import { expect, it } from 'vitest';
import { manualPages } from './markdown.js';
import { textOf } from './source-files.js';

it('the index links to every page', () => {
  const index = textOf('docs/README.md');
  const others = manualPages.filter((path) => !path.endsWith('README.md'));

  expect(others.filter((path) => !index.includes(`](${path.replace('docs/', '')})`))).toEqual([]);
});

it('each removed page redirects to a page that exists', () => {
  const moves = Object.entries(JSON.parse(textOf('site/moved-pages.json')) as Record<string, string>);

  expect(moves).toContainEqual(['docs/guides/workflow-operations.md', 'docs/guides/repair-workflows.md']);
  expect(moves.filter(([from, to]) => manualPages.includes(from) || !manualPages.includes(to.split('#')[0]!))).toEqual(
    [],
  );
});
