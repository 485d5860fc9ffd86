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

export const EXPECTED_FAILURES: readonly ExpectedFailure[] = [
  {
    file: 'test/stories/remote-receipts.test.ts',
    test: 'stops asking at a failure reply',
    wrongResult: 'A cancelled run kept a charge whose request had no answer, and no warning named its key.',
  },
  {
    file: 'test/cli/init.test.ts',
    test: 'the minimal template writes no deployment files',
    wrongResult: 'A new project had no script to find its tests, so `npm test` ran none on Windows with Node 20.',
  },
  {
    file: 'test/cli/rehearse.long.test.ts',
    test: 'the deploy script of a new project rehearses before the rollout',
    wrongResult: 'A new project deployed a release whose tests failed.',
  },
  {
    file: 'test/operations/dead-letters/dead-letter-commands.test.ts',
    test: 'purge --key k0 --key k1 --yes',
    wrongResult: 'A second --key was rejected, so a repair of several keys needed one command for each.',
  },
];
