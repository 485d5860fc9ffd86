// The lint rules on less common ways to write workflow code.
import { beforeAll, expect, it } from 'vitest';
import { announcedProblems, lintWithOxlint, type Problem } from '../../../../support/oxlint.js';
import { SYNTAX_CASES } from './syntax-cases.js';

const cases = Object.entries(SYNTAX_CASES).map(([title, text], index) => ({ title, text, file: `case-${index}.ts` }));
let problems: Problem[];

beforeAll(async () => {
  problems = await lintWithOxlint(Object.fromEntries(cases.map(({ file, text }) => [file, text])));
});

it.each(cases)('the linter $title', ({ file, text }) => {
  const withCode = ({ line, rule }: { line: number; rule: string }) => `${rule}: ${text.split('\n')[line - 1]?.trim()}`;

  expect(problems.filter((problem) => problem.file === file).map(withCode)).toEqual(
    announcedProblems(text).map(withCode),
  );
});
