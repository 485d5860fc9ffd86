// Rules for the names of files and folders, and for the layout of the code in them.
import { basename, dirname } from 'node:path';
import ts from 'typescript-6';
import { expect, it } from 'vitest';
import { filesUnder, parse, repositoryFiles, textOf } from './source-files.js';

const code = filesUnder('src', 'decorators', 'dashboard-ui', 'test', 'bench', 'scripts', 'examples').filter((path) =>
  /\.(tsx?|mjs)$/.test(path),
);

it('file names are kebab-case', () => {
  const odd = code.filter(
    (path) => !/^[a-z0-9]+(-[a-z0-9]+)*((\.[a-z]+)?\.test|\.config|\.d)?\.(tsx?|mjs)$/.test(basename(path)),
  );

  expect(odd).toEqual([]);
});

it('no file or folder has a vague name such as utils or helpers', () => {
  const vague = code.filter((path) => /(^|[/-])(utils?|helpers?|common|manager|misc)([/.-]|$)/.test(path));

  expect(vague).toEqual([]);
});

it('no source folder has more than 35 files', () => {
  const filesByFolder = Map.groupBy(filesUnder('src', 'decorators', 'dashboard-ui'), (path) => dirname(path));
  const large = [...filesByFolder].filter(([, files]) => files.length > 35).map(([folder]) => folder);

  expect(filesByFolder.has('src/workflow/execution')).toBe(true);
  expect(large).toEqual([]);
});

it('only entry points are named index.ts', () => {
  const barrels = code.filter((path) => basename(path) === 'index.ts');

  expect(barrels).toEqual(['decorators/index.ts', 'src/index.ts']);
});

it('each source file starts with a comment', () => {
  const sources = code.filter((path) => !path.startsWith('test/'));
  const silent = sources.filter((path) => !/^(#!.*\n)?(\/\/|\/\*\*) \S/.test(textOf(path)));

  expect(silent).toEqual([]);
});

/** Finds declarations such as `const [a, b] = [x, y]`. A literal with a spread has no fixed positions, so it may stay. */
function findPairedDeclarations(text: string, path?: string): string[] {
  // Parsing every file would take seconds.
  if (!/\b(const|let|var) \[(.*|\n[^;]*?)\](:.*)? =\s*\[/.test(text)) return [];
  const found: string[] = [];
  const visit = (node: ts.Node): void => {
    if (ts.isVariableDeclaration(node) && ts.isArrayBindingPattern(node.name) && isFixedList(node.initializer)) {
      found.push(node.getText());
    }
    node.forEachChild(visit);
  };
  visit(parse(text, path));
  return found;
}

function isFixedList(node: ts.Expression | undefined): boolean {
  if (node === undefined) return false;
  if (ts.isAsExpression(node) || ts.isSatisfiesExpression(node)) return isFixedList(node.expression);
  return ts.isArrayLiteralExpression(node) && !node.elements.some(ts.isSpreadElement);
}

it('no declaration pairs its names with the items of an array literal', () => {
  const frozenPrograms = /^test\/(compat\/\d|consumer\/projects\/)/;
  const paired = repositoryFiles
    .filter((path) => /\.(tsx|[cm]?[jt]s)$/.test(path) && !frozenPrograms.test(path))
    .flatMap((path) => findPairedDeclarations(textOf(path), path).map((declaration) => `${path}: ${declaration}`));

  expect(paired).toEqual([]);
});

it.each([
  { sample: 'const [a, b] = [x, y];', isPaired: true },
  { sample: 'let [a, b]: [number, string] =\n  [x, y];', isPaired: true },
  { sample: 'const [\n  a = [],\n  b,\n] = [x, y];', isPaired: true },
  { sample: 'for (const [a, b] = [x, y] as const; ; ) run(a, b);', isPaired: true },
  { sample: 'const [command, ...args] = [...launcher, program];', isPaired: false },
  { sample: 'const [first] = [source].flat();', isPaired: false },
  { sample: 'const [a, b] = pair;', isPaired: false },
])('the search for paired declarations answers $isPaired for $sample', ({ sample, isPaired }) => {
  expect(findPairedDeclarations(sample)).toHaveLength(isPaired ? 1 : 0);
});
