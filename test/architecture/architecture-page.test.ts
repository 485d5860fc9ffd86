// Checks the entry points, files, classes and methods that the architecture page names.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript-6';
import { expect, it } from 'vitest';
import { codeSpans, firstColumn, sectionOf } from './markdown.js';
import { ROOT, filesUnder, isTypeScript, syntaxOf, textOf } from './source-files.js';

const PAGE = 'docs/internals/architecture.md';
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

it('the architecture page lists the entry points of package.json', () => {
  const { exports } = JSON.parse(textOf('package.json')) as { exports: Record<string, unknown> };
  const entryPoints = Object.keys(exports).filter((path) => path !== './package.json');

  expect(firstColumn(sectionOf(PAGE, 'Entry points')).toSorted()).toEqual(
    entryPoints.map((path) => path.replace('.', 'pulsework')).toSorted(),
  );
});

it.each([
  'The path of a workflow',
  'The path of a step',
  'Adding a flow operation',
  'Adding a start option',
  'Internal records',
  'Where the features are',
])('the files that the architecture page names under "%s" exist', (heading) => {
  const paths = codeSpans(sectionOf(PAGE, heading)).filter((code) => code.endsWith('.ts'));
  const exists = (path: string): boolean => ['.', 'src/workflow'].some((base) => existsSync(join(ROOT, base, path)));

  expect(paths).not.toEqual([]);
  expect(paths.filter((path) => !exists(path))).toEqual([]);
});

it('the files in the table of handler features exist', () => {
  const paths = codeSpans(sectionOf(PAGE, 'Where the handler features are')).filter((code) => code.endsWith('.ts'));
  const exists = (path: string): boolean =>
    existsSync(join(ROOT, path.startsWith('src/') ? '.' : 'src/handlers', path));

  expect(paths).not.toEqual([]);
  expect(paths.filter((path) => !exists(path))).toEqual([]);
});

it('each method that the architecture page names belongs to its class', () => {
  const methods = codeSpans(textOf(PAGE)).filter((code) => /^[A-Z]\w+\.\w+$/.test(code));
  const exists = (method: string): boolean => {
    const [className = '', name = ''] = method.split('.');
    return membersOf(className).includes(name);
  };

  expect(methods).toContain('RunRecorder.advance');
  expect(methods.filter((method) => !exists(method))).toEqual([]);
});

it('each class, function and constant that the architecture page names occurs in the source', () => {
  const names = new Set(codeSpans(textOf(PAGE)).filter((code) => /^\w*[A-Z]\w*$/.test(code)));
  const unseen = new Set(names);
  for (const path of sources) for (const word of textOf(path).split(/\W+/)) unseen.delete(word);

  expect(names).toContain('settlementFor');
  expect([...unseen]).toEqual([]);
});
