// The tests of the last release that assert a wrong result, which this checkout corrects. Empty the list at a release.
// That a change is announced in the changelog is no reason for an entry. If the old result was right, restore it.

export interface ExpectedFailure {
  /** The test's path in the release. */
  readonly file: string;
  /** A part of the test's title, which includes the titles of its suites. */
  readonly test: string;
  /** What the release did, and why a user would call that wrong. */
  readonly wrongResult: string;
}

const RETRY_ADVICE = 'The note advised `retry-all` for stuck runs, which also ends the pause of a run and refunds it.';
const RULE_ADVICE =
  'The warning advised `ConnectionFailure`, which misses the outages of many clients, so messages became dead letters.';

export const EXPECTED_FAILURES: readonly ExpectedFailure[] = [
  {
    file: 'test/cli/workflow-notices.test.ts',
    test: 'order says what still holds back a stuck order (type paused: true)',
    wrongResult: RETRY_ADVICE,
  },
  {
    file: 'test/dashboard/worker-commands.long.test.ts',
    test: 'the resume of a type names the command for its held workflows',
    wrongResult: RETRY_ADVICE,
  },
  {
    file: 'test/handlers/retries/missed-rules.test.ts',
    test: "at the first failure, about 'a failed connection'",
    wrongResult: RULE_ADVICE,
  },
  {
    file: 'test/handlers/retries/missed-rules.test.ts',
    test: "at the first failure, about 'a failed connection with another code'",
    wrongResult: RULE_ADVICE,
  },
  {
    file: 'test/handlers/retries/missed-rules.test.ts',
    test: 'warns about the error of a publish hook',
    wrongResult: RULE_ADVICE,
  },
  {
    file: 'test/stores/logical-copy.postgres.test.ts',
    test: "the guide's logical copy loses, repeats and blocks nothing that is in flight",
    wrongResult: 'A worker did not warn that `postgresEffects` can write a late statement twice or lose it.',
  },
];
