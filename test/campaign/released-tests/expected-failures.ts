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
    file: 'test/unit/transports/wire/producer/access-modes.test.ts',
    test: 'requires protocol version 20',
    wrongResult:
      'The client announced version 20, which lacks AutoConsume, so a table kept a typed handler from starting on a new topic.',
  },
  {
    file: 'test/transports/interop/frames.pulsar.test.ts',
    test: "the wire client's frames differ from Java's only as intended",
    wrongResult: 'The client announced version 20 where Java announces 21, with the same effect on typed handlers.',
  },
  {
    file: 'test/cli/doctor-database.postgres.test.ts',
    test: 'doctor notes the size of each table',
    wrongResult: '`doctor` called a database writable without checking that, even on a full disk.',
  },
];
