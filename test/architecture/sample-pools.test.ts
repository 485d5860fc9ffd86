// Users copy samples. A pool or a client without an `error` listener ends the process when PostgreSQL closes a connection.
import { expect, it } from 'vitest';
import { documentSamples } from './markdown.js';
import { repositoryFiles, textOf } from './source-files.js';

const POOL = /new (?:pg\.)?Pool\(/g;
const ERROR_LISTENER = /\.on\('error'/g;

const countOf = (pattern: RegExp, text: string): number => text.match(pattern)?.length ?? 0;

const programs = repositoryFiles
  .filter((path) => /^(examples|src\/tools\/cli\/templates)\/.+\.ts$/.test(path))
  .map((name) => ({ name, text: textOf(name) }));
const samples = [...documentSamples(), ...programs];

it('every pool in the manual, the examples and the project templates has an error listener', () => {
  const withPool = samples.filter(({ text }) => countOf(POOL, text) > 0);
  const unsafe = withPool.filter(({ text }) => countOf(ERROR_LISTENER, text) < countOf(POOL, text));

  expect(withPool.length).toBeGreaterThan(10);
  expect(unsafe.map(({ name }) => name)).toEqual([]);
});
