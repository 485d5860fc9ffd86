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
const OVERTAKEN_CALLS =
  'After a store outage, a call and a run went ahead at once, and overtook the calls that other processes had queued on the topic.';
const UNDECLARED_CONNECTIONS =
  "A workflow store held no lock that declares its size, so its extra connections took the places of other workers' pools.";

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
    wrongResult: OVERTAKEN_CALLS,
  },
  {
    file: 'test/postgres/silent-failures.test.ts',
    test: 'no matter at which statement of workflow calls',
    wrongResult: UNDECLARED_CONNECTIONS,
  },
  {
    file: 'test/postgres/silent-failures.test.ts',
    test: 'of the workflow it has locked fail with STORE_LOCKED',
    wrongResult: UNDECLARED_CONNECTIONS,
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
];
