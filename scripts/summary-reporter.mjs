// A Vitest reporter that counts failed tests, unloadable files and errors outside tests together. It requires a reason
// for each skipped test, and summarizes each failure in one line.

const SLOWEST_FILE_COUNT = 20;

export class SummaryReporter {
  #passed = 0;
  #ended = false;
  /** @type {{ name: string, reason: string | undefined }[]} */
  #skips = [];
  /** @type {string[]} */
  #failures = [];
  /** @type {{ name: string, ms: number }[]} */
  #durations = [];

  onTestRunEnd(testModules, unhandledErrors) {
    this.#ended = true;
    this.#fail('outside any test', unhandledErrors);
    for (const testModule of testModules) {
      const { collectDuration, duration } = testModule.diagnostic();
      const name = `${testModule.relativeModuleId} (${testModule.project.name})`;
      this.#durations.push({ name, ms: collectDuration + duration });
      this.#fail(testModule.relativeModuleId, testModule.errors());
      for (const suite of testModule.children.allSuites()) this.#fail(nameOf(testModule, suite), suite.errors());
      for (const test of testModule.children.allTests()) this.#count(testModule, test);
    }
  }

  get counts() {
    return { passed: this.#passed, failed: this.#failures.length, skipped: this.#skips.length };
  }

  slowestLines() {
    return this.#durations
      .toSorted((a, b) => b.ms - a.ms)
      .slice(0, SLOWEST_FILE_COUNT)
      .map(({ name, ms }) => `slowest: ${(ms / 1000).toFixed(1).padStart(5)} s ${name}`);
  }

  /** One line per reason, the most frequent first. */
  skipLines() {
    const counts = new Map();
    for (const { name, reason = `no reason given: ${name}` } of this.#skips) {
      counts.set(reason, (counts.get(reason) ?? 0) + 1);
    }
    return [...counts]
      .sort(([, a], [, b]) => b - a)
      .map(([reason, count]) => `skipped: ${count} ${count === 1 ? 'test' : 'tests'}: ${reason}`);
  }

  /** One line per failure, for the end of the output. */
  failureLines() {
    return this.#failures;
  }

  /** Problems that fail a run even if no test failed. Tests that a filter excludes need no skip reason. */
  problems({ wholeSuite }) {
    const problems = [];
    if (!this.#ended) problems.push('the test run did not end');
    else if (this.#passed + this.#failures.length === 0) problems.push('no test ran');
    if (wholeSuite && this.#skips.some(({ reason }) => reason === undefined)) {
      problems.push('a skipped test must say why: use context.skip(condition, reason)');
    }
    return problems;
  }

  #fail(name, errors) {
    for (const error of errors) this.#failures.push(`failed: ${name}: ${firstLines(error)}`);
  }

  #count(testModule, test) {
    const result = test.result();
    const name = nameOf(testModule, test);
    if (result.state === 'skipped') this.#skips.push({ name, reason: result.note });
    else if (result.state === 'passed') this.#passed += 1;
    // A test that never ended (its worker died) must not count as passed.
    else this.#fail(name, [result.errors?.at(-1)]);
  }
}

function nameOf(testModule, { fullName }) {
  return `${testModule.relativeModuleId} > ${fullName}`;
}

/** The first lines of an error's message. The full text appears earlier in the output. */
function firstLines(error) {
  if (error === undefined) return 'it did not end';
  const text = String(error.message ?? error).split('\n');
  return text.slice(0, 3).join(' ').slice(0, 300);
}
