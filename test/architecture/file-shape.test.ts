// Naming rules for files and folders.
import { basename } from 'node:path';
import { expect, it } from 'vitest';
import { filesUnder, textOf } from './source-files.js';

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

it('only entry points are named index.ts', () => {
  const barrels = code.filter((path) => basename(path) === 'index.ts');

  expect(barrels).toEqual(['decorators/index.ts', 'src/index.ts']);
});

it('each source file starts with a comment', () => {
  const sources = code.filter((path) => !path.startsWith('test/'));
  const silent = sources.filter((path) => !/^(#!.*\n)?(\/\/|\/\*\*) \S/.test(textOf(path)));

  expect(silent).toEqual([]);
});
