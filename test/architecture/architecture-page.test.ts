// Checks the entry points, paths, classes and methods that the architecture pages name.
import { basename } from 'node:path';
import ts from 'typescript-6';
import { describe, expect, it } from 'vitest';
import { codeSpans, firstColumn, sectionOf, tableRows } from './markdown.js';
import { filesUnder, isTypeScript, repositoryFiles, syntaxOf, textOf } from './source-files.js';

const OVERVIEW = 'docs/internals/architecture.md';
const productPages = filesUnder('docs/internals/architecture');
const pages = [OVERVIEW, ...productPages];

const sources = filesUnder('src', 'decorators').filter(isTypeScript);

/** The members of every class with this name. */
function membersOf(className: string): string[] {
  const declaration = new RegExp(`\\bclass ${className}\\b`);
  return sources
    .filter((path) => declaration.test(textOf(path)))
    .flatMap((path) => syntaxOf(path).statements.filter(ts.isClassDeclaration))
    .filter(({ name }) => name?.text === className)
    .flatMap(({ members }) => members.flatMap(({ name }) => (name && ts.isIdentifier(name) ? [name.text] : [])));
}

/** The file with this path, or the files of this folder. */
function filesAt(path: string): string[] {
  return repositoryFiles.filter((file) => file === path || file.startsWith(`${path}/`));
}

function isPath(code: string): boolean {
  return /\.(tsx?|md)$|^(src|test|decorators|dashboard-ui|scripts)\//.test(code);
}

function codeSpansOfAllPages(): string[] {
  return pages.flatMap((page) => codeSpans(textOf(page)));
}

it('the overview lists the entry points of package.json', () => {
  const { exports } = JSON.parse(textOf('package.json')) as { exports: Record<string, unknown> };
  const entryPoints = Object.keys(exports).filter((path) => path !== './package.json');

  expect(firstColumn(sectionOf(OVERVIEW, 'Entry points')).toSorted()).toEqual(
    entryPoints.map((path) => path.replace('.', 'pulsework')).toSorted(),
  );
});

it('each of the five products has a page', () => {
  expect(productPages).toHaveLength(5);
});

it.each(pages)('each path on %s exists, starting at the root of the repository', (page) => {
  const paths = codeSpans(textOf(page)).filter(isPath);

  expect(paths).not.toEqual([]);
  expect(paths.filter((path) => filesAt(path).length === 0)).toEqual([]);
});

describe.each(productPages)('the feature table of %s', (page) => {
  it('gives each feature its source files and its tests', () => {
    const rows = tableRows(sectionOf(page, 'Features'));
    const isSource = (path: string): boolean => !path.startsWith('test/') && filesAt(path).length > 0;
    const hasTests = (path: string): boolean => filesAt(path).some((file) => file.endsWith('.test.ts'));
    const lists = (cell: string, isValid: (path: string) => boolean): boolean =>
      codeSpans(cell).length > 0 && codeSpans(cell).every(isValid);

    expect(rows.length).toBeGreaterThan(20);
    expect(rows.filter(([, source = '']) => !lists(source, isSource))).toEqual([]);
    expect(rows.filter(([, , tests = '']) => !lists(tests, hasTests))).toEqual([]);
  });

  it('is linked from CONTRIBUTING.md, and its page from the overview', () => {
    expect(textOf('CONTRIBUTING.md')).toContain(`](${page}#features)`);
    expect(textOf(OVERVIEW)).toContain(`](architecture/${basename(page)})`);
  });
});

it('each method that the architecture pages name belongs to its class', () => {
  const methods = codeSpansOfAllPages().filter((code) => /^[A-Z]\w+\.\w+$/.test(code));
  const exists = (method: string): boolean => {
    const [className = '', name = ''] = method.split('.');
    return membersOf(className).includes(name);
  };

  expect(methods).toContain('RunRecorder.advance');
  expect(methods.filter((method) => !exists(method))).toEqual([]);
});

it('each class, function and constant that the architecture pages name occurs in the source', () => {
  const names = new Set(codeSpansOfAllPages().filter((code) => /^\w*[A-Z]\w*$/.test(code)));
  const unseen = new Set(names);
  for (const path of sources) for (const word of textOf(path).split(/\W+/)) unseen.delete(word);

  expect(names).toContain('settlementFor');
  expect([...unseen]).toEqual([]);
});
