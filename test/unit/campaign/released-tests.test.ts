// The `released-tests` campaign selects the tests of public behaviour, and accepts only the listed failures.
import { expect, it } from 'vitest';
import { parseArguments } from '../../campaign/arguments.js';
import { replayCommand } from '../../campaign/campaign.js';
import { checkResults } from '../../campaign/released-tests/check-results.js';
import { REMOVED_INTERNAL } from '../../campaign/released-tests/forwarding-modules.js';
import { isPublicTest } from '../../campaign/released-tests/public-tests.js';
import type { TestResult } from '../../campaign/released-tests/results-reporter.js';

const file = 'test/a.test.ts';
const result = (test: string, state: TestResult['state'], error?: string) => ({ file, test, state, error });
const correction = { file, test: 'drops', wrongResult: 'The message was lost.' };

it('reports each failure that is not listed, and counts the others', () => {
  const results = [
    result('retries', 'passed'),
    result('a batch > drops a message', 'failed', 'expected 0'),
    { ...result('drops a key', 'failed', 'expected\n1'), file: 'test/b.test.ts' },
    result('', 'failed', 'cannot import'),
    result('frames', 'failed', `${REMOVED_INTERNAL} encodeFrame`),
    result('on Pulsar', 'skipped'),
  ];

  expect(checkResults(results, [correction])).toEqual({
    violations: ['test/b.test.ts > drops a key: expected 1', 'test/a.test.ts: cannot import'],
    summary: '1 tests passed, 1 failed as expected, 1 were skipped, 1 need internals that no longer exist',
  });
});

it('reports a listed test that passes, but not one that a filter left out', () => {
  expect(checkResults([result('drops a message', 'passed')], [correction]).violations).toEqual([
    'test/a.test.ts > drops passes, but is listed as an expected failure',
  ]);
  expect(checkResults([result('retries', 'passed')], [correction]).violations).toEqual([]);
});

it('reports a run in which every test was skipped', () => {
  expect(checkResults([result('on Pulsar', 'skipped')], []).violations).toEqual(['no test ran']);
});

it('reports removed internals that keep many tests, a whole file or every test from running', () => {
  const error = `${REMOVED_INTERNAL} planOf`;
  const violationsOf = (...results: TestResult[]) => checkResults(results, []).violations;
  const many = Array.from({ length: 11 }, (_, n) => result(`case ${n}`, 'failed', error));

  expect(violationsOf(result('retries', 'passed'), ...many)).toEqual([`11 tests could not run: ${error}`]);
  expect(violationsOf(result('retries', 'passed'), result('', 'failed', error))).toEqual([`${file}: ${error}`]);
  expect(violationsOf(result('plans', 'failed', error))).toEqual(['no test ran']);
});

it.each([
  ['test/unit/a.test.ts', "import { success, type Plan } from '../../src/core/outcome.js';", true],
  ['test/unit/a.test.ts', "import type { Plan } from '../../src/plan.js';", true],
  ['test/unit/a.test.ts', "import {\n  success,\n  planOf,\n} from '../../src/plan.js';", false],
  ['test/workflow/a.test.ts', "import { planOf } from '../../src/plan.js';", true],
  ['test/workflow/a.test.ts', "vi.mock('../../src/plan.js');", false],
  ['test/architecture/a.test.ts', '', false],
  ['test/dashboard/a.browser.test.ts', '', false],
  ['test/cli/a.long.test.ts', "join(PACKAGE_UNDER_TEST!, 'dist');", false],
  ['test/cli/a.long.test.ts', "const CLI = INSTALLED_PROGRAM ?? '';", false],
])('%s with %j is a test of public behaviour: %s', (path, source, isPublic) => {
  expect(isPublicTest(path, source, new Set(['success']))).toBe(isPublic);
});

it('an option without a list of values accepts any text, and the replay command repeats it', () => {
  const campaign = { name: 'old', choices: { filter: [], workers: [] } };
  const choices = { filter: 'stories', workers: '' };

  expect(parseArguments(['old', '--filter', 'stories'], ['old'], [], { old: campaign.choices })).toMatchObject({
    choices,
  });
  expect(replayCommand(campaign, 1, undefined, choices)).toBe(
    'npm run campaign -- old --runs 1 --seed 1 --filter stories',
  );
});
