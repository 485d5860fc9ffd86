// Compares the results of a release's tests with the failures that are expected.
import type { ExpectedFailure } from './expected-failures.js';
import { REMOVED_INTERNAL } from './forwarding-modules.js';
import type { TestResult } from './results-reporter.js';

const MAX_ERROR_LENGTH = 300;
/** A removed helper of a shared fixture would otherwise excuse every test that uses the fixture. */
const MAX_UNRUNNABLE_SHARE = 0.05;
const MIN_UNRUNNABLE_ALLOWED = 10;

export function checkResults(results: readonly TestResult[], expected: readonly ExpectedFailure[]) {
  const matches = (entry: ExpectedFailure, { file, test }: TestResult) =>
    entry.file === file && test.includes(entry.test);
  const count = (wanted: TestResult['state']) => results.filter(({ state }) => state === wanted).length;
  const failed = results.filter(({ state }) => state === 'failed' || state === 'pending');
  // An error outside any test can stand for a whole file.
  const unrunnable = failed.filter(({ test, error }) => test !== '' && error?.includes(REMOVED_INTERNAL));
  const others = failed.filter((result) => !unrunnable.includes(result));
  const unexpected = others.filter((result) => !expected.some((entry) => matches(entry, result)));
  const outdated = expected.filter((entry) => {
    const states = results.filter((result) => matches(entry, result)).map(({ state }) => state);
    return states.includes('passed') && !states.includes('failed');
  });
  const allowedUnrunnable = Math.max(MIN_UNRUNNABLE_ALLOWED, results.length * MAX_UNRUNNABLE_SHARE);
  const violations = [
    ...unexpected.map(
      ({ file, test, error = 'it did not finish' }) =>
        `${file}${test && ` > ${test}`}: ${error.replace(/\s+/g, ' ').slice(0, MAX_ERROR_LENGTH)}`,
    ),
    ...outdated.map(({ file, test }) => `${file} > ${test} passes, but is listed as an expected failure`),
    ...(unrunnable.length > allowedUnrunnable
      ? [`${unrunnable.length} tests could not run: ${unrunnable[0]?.error}`]
      : []),
    ...(count('passed') + others.length === 0 ? ['no test ran'] : []),
  ];
  const summary = [
    `${count('passed')} tests passed`,
    `${others.length - unexpected.length} failed as expected`,
    `${count('skipped')} were skipped`,
    `${unrunnable.length} need internals that no longer exist`,
  ].join(', ');
  return { violations: [...new Set(violations)], summary };
}
