// Compares the results of a release's tests with the failures that are expected.
import type { ExpectedFailure } from './expected-failures.js';
import { REMOVED_INTERNAL } from './forwarding-modules.js';
import type { TestResult } from './results-reporter.js';

const MAX_ERROR_LENGTH = 300;

export function checkResults(results: readonly TestResult[], expected: readonly ExpectedFailure[]) {
  const matches = (entry: ExpectedFailure, { file, test }: TestResult) =>
    entry.file === file && test.includes(entry.test);
  const count = (wanted: TestResult['state']) => results.filter(({ state }) => state === wanted).length;
  const failed = results.filter(({ state }) => state === 'failed' || state === 'pending');
  const unrunnable = failed.filter(({ error }) => error?.includes(REMOVED_INTERNAL));
  const others = failed.filter((result) => !unrunnable.includes(result));
  const unexpected = others.filter((result) => !expected.some((entry) => matches(entry, result)));
  const outdated = expected.filter((entry) => {
    const states = results.filter((result) => matches(entry, result)).map(({ state }) => state);
    return states.includes('passed') && !states.includes('failed');
  });
  const violations = [
    ...unexpected.map(
      ({ file, test, error = 'it did not finish' }) =>
        `${file}${test && ` > ${test}`}: ${error.replace(/\s+/g, ' ').slice(0, MAX_ERROR_LENGTH)}`,
    ),
    ...outdated.map(({ file, test }) => `${file} > ${test} passes, but is listed as an expected failure`),
    ...(count('passed') + failed.length === 0 ? ['no test ran'] : []),
  ];
  const summary = [
    `${count('passed')} tests passed`,
    `${others.length - unexpected.length} failed as expected`,
    `${count('skipped')} were skipped`,
    `${unrunnable.length} need internals that no longer exist`,
  ].join(', ');
  return { violations: [...new Set(violations)], summary };
}
