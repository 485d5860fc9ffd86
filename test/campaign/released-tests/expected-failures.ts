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

const REPEATED_BATCH =
  'A batch that was too large for its timeout used every attempt at the same size before it was split.';
const GROUP_ACKNOWLEDGEMENT =
  'One command acknowledged several entries of a transaction. After a crash, Pulsar dropped the whole record, and results were duplicated.';
const LATE_CHARGE =
  'A remote request stayed valid after its attempt had timed out, so a cancelled or failed order was charged and then refunded.';
const UNREPORTED_LOOKUP =
  'A string that a schema had looked up was recorded without a warning, unless it looked like a secret.';

export const EXPECTED_FAILURES: readonly ExpectedFailure[] = [
  {
    file: 'test/scenario/operations/dead-letter-commands.test.ts',
    test: 'export 99:99:-1',
    wrongResult: 'An export exited with 0 although it had not found the letters that were named.',
  },
  {
    file: 'test/scenario/operations/reported-figures.test.ts',
    test: 'that only the command line can list',
    wrongResult: 'The dashboard left out dead letters that the command line listed.',
  },
  {
    file: 'test/stories/runbook-holds.test.ts',
    test: 'a held run compensates at the deadline of its workflow',
    wrongResult:
      'The time of a hold counted towards the timeout, which undid the work that the hold was meant to keep.',
  },
  {
    file: 'test/stories/workflow-starts.test.ts',
    test: 'due during a broker outage begins after 90 seconds',
    wrongResult: 'A delayed run began 90 seconds late, although the store had been up and no call could be queued.',
  },
  {
    file: 'test/postgres/workflow-event-ids.test.ts',
    test: 'takes effect once if the client stores it before a deletion',
    wrongResult:
      'After a store outage, a run went ahead although its event topic was paused and still had queued calls.',
  },
  {
    file: 'test/postgres/silent-failures.test.ts',
    test: 'no matter at which statement of workflow calls',
    wrongResult:
      "A workflow store held no lock that declares its size, so its extra connections took the places of other workers' pools.",
  },
  {
    file: 'test/postgres/silent-failures.test.ts',
    test: 'of the workflow it has locked fail with STORE_LOCKED',
    wrongResult:
      'A start and its commit were sent separately, so a connection that went silent between them locked other workers out.',
  },
  {
    file: 'test/scenario/runtime/batch-timeouts.test.ts',
    test: 'do not split the batch before the last attempt',
    wrongResult: REPEATED_BATCH,
  },
  {
    file: 'test/scenario/runtime/batch-timeouts.test.ts',
    test: 'abandon a hanging batch with one log line',
    wrongResult: REPEATED_BATCH,
  },
  {
    file: 'test/unit/runtime/batch/batch-runner.test.ts',
    test: 'when two messages of one running batch are abandoned',
    wrongResult: REPEATED_BATCH,
  },
  {
    file: 'test/unit/transports/wire/cluster/transaction-members.test.ts',
    test: 'cover only the given messages',
    wrongResult: GROUP_ACKNOWLEDGEMENT,
  },
  {
    file: 'test/stories/nestjs-bootstrap.test.ts',
    test: 'a process that outlives a failed bootstrap hook is told to exit',
    wrongResult: 'The handlers of an application whose bootstrap had failed began to consume after ten seconds.',
  },
  {
    file: 'test/stories/stopped-requests.test.ts',
    test: 'keeps no charge if the service returns at minute 5',
    wrongResult: LATE_CHARGE,
  },
  {
    file: 'test/stories/stopped-requests.test.ts',
    test: 'keeps no charge if the service returns at minute 17',
    wrongResult: LATE_CHARGE,
  },
  {
    file: 'test/stories/stopped-requests.test.ts',
    test: 'and refunded after a deploy has shortened its timeout',
    wrongResult: LATE_CHARGE,
  },
  {
    file: 'test/stories/stopped-requests.test.ts',
    test: 'says why its cancellation waits',
    wrongResult: 'After ten minutes, a cancellation still waited for a request with a timeout of three minutes.',
  },
  {
    file: 'test/stories/stopped-requests.test.ts',
    test: 'is terminated, ends completed',
    wrongResult: 'The retry of a terminated order sent its unanswered request with a new key, and charged twice.',
  },
  {
    file: 'test/stories/workflow-outages.test.ts',
    test: 'whose service is down for 2 hours',
    wrongResult: 'A service that returned executed all four requests of one step, although three had timed out.',
  },
  {
    file: 'test/stories/retrying-forked-workflows.test.ts',
    test: 'leaves out a cancelled fork',
    wrongResult: 'A retry did not warn of a cancelled fork, and repeated the steps that the fork had not compensated.',
  },
  {
    file: 'test/postgres/workflow-compensated-results.test.ts',
    test: 'two forks and a retry of a terminated workflow',
    wrongResult: 'A retry logged no warning although two forks were running the same work.',
  },
  {
    file: 'test/scenario/workflow/changed-definitions.test.ts',
    test: 'the history records settings with a key',
    wrongResult: UNREPORTED_LOOKUP,
  },
  {
    file: 'test/scenario/workflow/changed-definitions.test.ts',
    test: 'does not take a constant for a secret',
    wrongResult: UNREPORTED_LOOKUP,
  },
];
