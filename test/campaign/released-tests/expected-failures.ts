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
    file: 'test/handlers/settlement/outcomes.test.ts',
    test: "such as { kind: 'dependency-down'",
    wrongResult: 'A negative `retryAfterMs` turned an outage into failed attempts, and then into dead letters.',
  },
  {
    file: 'test/cli/official-client.pulsar.test.ts',
    test: 'a new project ships an order over TLS with a token, and shuts down cleanly',
    wrongResult: 'The unchanged project of `pulsework init` did not start with `--client official`.',
  },
  {
    file: 'test/unit/runtime/explain/explain.test.ts',
    test: 'describes a handler with default options',
    wrongResult: 'The report did not say whether `redact` is set, so it hid a handler that had lost its patterns.',
  },
  {
    file: 'test/unit/runtime/explain/explain.test.ts',
    test: 'describes a handler with a retry topic, timeouts and error rules',
    wrongResult: 'The report did not say whether `redact` is set, so it hid a handler that had lost its patterns.',
  },
  {
    file: 'test/unit/runtime/explain/explain.test.ts',
    test: 'says that an ordered handler runs messages in publish order',
    wrongResult: 'The report did not say whether `redact` is set, so it hid a handler that had lost its patterns.',
  },
  {
    file: 'test/examples/examples.pulsar.test.ts',
    test: 'example 02-retry-and-dead-letter prints the same output on a real broker',
    wrongResult: 'The report did not say whether `redact` is set, so it hid a handler that had lost its patterns.',
  },
  {
    file: 'test/handlers/retries/config-error-rules.test.ts',
    test: "explain lists the rules after a handler's own",
    wrongResult: "The report listed the config's rules before the outage rules, although they are tried after them.",
  },
];
