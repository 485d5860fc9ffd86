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

const ALERT_ON_GROWTH =
  'The alerts of a new project fired for a growing backlog of delayed messages, and missed a long wait in one that shrank.';

export const EXPECTED_FAILURES: readonly ExpectedFailure[] = [
  {
    file: 'test/dashboard/overview-api.test.ts',
    test: 'is "Falling behind" while the backlog keeps growing',
    wrongResult: 'A handler that deferred its messages on purpose was reported as falling behind.',
  },
  {
    file: 'test/operations/status/backlog-and-buffers.test.ts',
    test: 'shows a backlog that grows, and later one that shrinks',
    wrongResult: 'A shrinking backlog was no problem, although its messages had waited for almost two minutes.',
  },
  {
    file: 'test/operations/rehearse/rehearse.test.ts',
    test: 'a waiting run keeps a patch needed',
    wrongResult:
      'A rehearsal said that a patch could be retired, although the retry of a failed run may still need it.',
  },
  {
    file: 'test/cli/rehearse.long.test.ts',
    test: 'the deploy script of a new project',
    wrongResult: 'A new project deployed a release although the rehearsal had warned that it would harm waiting runs.',
  },
  {
    file: 'test/unit/runtime/batch/batch-runner.test.ts',
    test: 'a failure if the returned array is too short',
    wrongResult: 'The logged error did not say that a filtered list of outcomes acknowledges failed messages.',
  },
  {
    file: 'test/telemetry/alert-rules.pulsar.test.ts',
    test: 'if a backlog keeps growing',
    wrongResult: ALERT_ON_GROWTH,
  },
  {
    file: 'test/telemetry/alert-rules.pulsar.test.ts',
    test: 'every alert rule is covered',
    wrongResult: ALERT_ON_GROWTH,
  },
  {
    file: 'test/cli/doctor-database.postgres.test.ts',
    test: 'doctor warns about indexes that the role could create',
    wrongResult: 'The findings left out the size of each table, so nothing showed that one kept growing.',
  },
  {
    file: 'test/handlers/topics/tables.pulsar.test.ts',
    test: 'doctor reports a table that can lose its keys',
    wrongResult: 'No finding said that a provisioned table without retention misses updates if it falls far behind.',
  },
];
