// The lint rules in oxlint. test/consumer runs the same cases in ESLint.
import plugin from 'pulsework/eslint';
import { beforeAll, expect, it } from 'vitest';
import { NPM } from '../../../../../src/tools/cli/package-managers.js';
import { DEFAULT_TEMPLATE } from '../../../../../src/tools/cli/templates/default.js';
import { LINT_CASES } from '../../../../support/fixtures/lint-cases.js';
import { announcedProblems, lintWithOxlint, type Problem } from '../../../../support/oxlint.js';

const cases = Object.entries(LINT_CASES).map(([title, text], index) => ({ title, text, file: `case-${index}.ts` }));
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

it.each([
  ['`performance.now()` returns', 'Use `flow.now()`'],
  ['`new Date()` returns', 'Set the field in `run`'],
  ['`newId()` returns', 'Use `flow.uuid()`'],
  ['`setTimeout()` starts', 'Use `await flow.sleep(name, ms)`'],
  ['`bank.refund(...)` is awaited', 'Write `await flow.step(name, () => bank.refund(...))`'],
  ['This step changes `cents`', 'Return the value from the step'],
  ['The workflow does not wait for `flow.sleep()`', 'Put `await` before it'],
  ['`forEach` does not wait', 'Use a `for...of` loop'],
  ['`flow.uuid()` is called inside a step', 'Call it before the step'],
  ['`process.env.FEE` comes', '`await flow.step(name, () => process.env.FEE)`'],
  ['This `catch`', 'whose `code` is not `WORKFLOW_STEP_FAILED`'],
  ['`retry()` only creates an outcome', 'Put `return` before it'],
  ['A thrown `reject()`', 'Return it'],
  ['`receipts.message()` only creates a message', 'Pass it to `success()`'],
  ['`flow.failure()` only creates an error', 'Put `throw` before it'],
  ['`poison()` has no effect in workflow code', '`throw flow.failure(reason)`'],
  ['`fatal()` has no effect in workflow code', '`throw flow.failure(reason)`'],
  ['`skip()` has no effect in workflow code', 'Return a value'],
])('the message that begins with "%s" says what to write instead', (start, advice) => {
  expect(problems.find(({ message }) => message.startsWith(start))?.message).toContain(advice);
});

it('a new project enables the rules of the recommended config, and the later ones', () => {
  const { rules } = JSON.parse(DEFAULT_TEMPLATE.settingsFiles(NPM)['.oxlintrc.json']!) as { rules: object };
  const later = { 'pulsework/no-environment-read': 'error', 'pulsework/no-unused-outcome': 'error' };

  expect(rules).toEqual({ ...plugin.configs.recommended.rules, ...later });
  for (const name of Object.keys(later)) expect(plugin.configs.recommended.rules).not.toHaveProperty([name]);
});
