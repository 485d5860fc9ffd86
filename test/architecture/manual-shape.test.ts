// Keeps every page of the manual reachable, the manual short, and every incident in the runbook's table.
import { basename } from 'node:path';
import { expect, it } from 'vitest';
import { anchorOf, documentSamples, manualPages, sectionOf, tableRows } from './markdown.js';
import { textOf } from './source-files.js';

const INDEX = 'docs/README.md';
const KNOWN_LIMITS = 'docs/reference/known-limits.md';
const RUNBOOK = 'docs/guides/incidents/runbook.md';

function linksIn(text: string): string[] {
  return [...text.matchAll(/\]\(([^)]+)\)/g)].map(([, link = '']) => link);
}

function pagesUnder(heading: string): string[] {
  return linksIn(sectionOf(INDEX, heading)).map((link) => `docs/${link}`);
}

/** Counts as `wc -w` does, so samples and tables count too. */
function countWords(paths: readonly string[]): number {
  return paths.flatMap((path) => textOf(path).match(/\S+/g) ?? []).length;
}

/** Leaves out code fences, so that a sample costs nothing. */
function countProseWords(paths: readonly string[]): number {
  const prose = paths.map((path) => textOf(path).replaceAll(/^ *```[^]*?^ *```/gm, ''));
  return prose.flatMap((text) => text.match(/\S+/g) ?? []).length;
}

it('the index links to every page', () => {
  const index = textOf(INDEX);
  const others = manualPages.filter((path) => !path.endsWith('README.md'));

  expect(others.filter((path) => !index.includes(`](${path.replace('docs/', '')})`))).toEqual([]);
});

it('each removed page redirects to a page that exists', () => {
  const moves = Object.entries(JSON.parse(textOf('site/moved-pages.json')) as Record<string, string>);

  expect(moves).toContainEqual(['docs/guides/workflow-operations.md', 'docs/guides/incidents/repair-workflows.md']);
  expect(moves.filter(([from, to]) => manualPages.includes(from) || !manualPages.includes(to.split('#')[0]!))).toEqual(
    [],
  );
});

it('the production path for handlers has at most 7,000 words of prose, including the index', () => {
  const pages = pagesUnder('Production path: handlers');

  expect(pages).toEqual(expect.arrayContaining(['docs/getting-started.md', 'docs/guides/production/production.md']));
  expect(countProseWords([INDEX, ...pages])).toBeLessThanOrEqual(7_000);
});

it('the production path with workflows has at most 12,000 words of prose, including the index', () => {
  const pages = [...pagesUnder('Production path: handlers'), ...pagesUnder('Production path: workflows')];

  expect(pages).toEqual(
    expect.arrayContaining(['docs/guides/workflows/workflows.md', 'docs/guides/workflows/workflow-versioning.md']),
  );
  expect(countProseWords([INDEX, ...pages])).toBeLessThanOrEqual(12_000);
});

it('the README has at most 1,000 words', () => {
  expect(countWords(['README.md'])).toBeLessThanOrEqual(1_000);
});

it('the guides and the reference have at most 60,000 words of prose, without the known limits', () => {
  const pages = manualPages.filter((path) => /^docs\/(guides|reference)\//.test(path) && path !== KNOWN_LIMITS);

  expect(pages).toContain(RUNBOOK);
  expect(countProseWords(pages)).toBeLessThanOrEqual(60_000);
});

it('the guides have at least 200 TypeScript samples', () => {
  const samples = documentSamples().filter(({ name }) => name.startsWith('docs/guides/'));

  expect(samples.length).toBeGreaterThanOrEqual(200);
});

it("the runbook's table links to each incident page as a whole, or to each of its sections", () => {
  const links = linksIn(tableRows(textOf(RUNBOOK)).flat().join(' '));
  const sections = pagesUnder('In an incident')
    .filter((path) => path !== RUNBOOK && !links.includes(basename(path)))
    .flatMap((path) => {
      const headings = textOf(path).match(/(?<=^## ).+/gm) ?? [];
      return headings.map((heading) => `${basename(path)}#${anchorOf(heading)}`);
    });

  expect(sections).toContain('troubleshooting.md#a-dependency-is-down');
  expect(sections.filter((section) => !links.includes(section))).toEqual([]);
});
