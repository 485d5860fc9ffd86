// A vitest reporter that prints a line whenever another tenth of the test files has ended.

const MAX_LINES = 10;

export class ProgressReporter {
  #files = 0;
  #ended = 0;
  #failed = 0;

  onTestRunStart(specifications) {
    this.#files = specifications.length;
  }

  onTestModuleEnd(testModule) {
    const linesBefore = this.#linesDue();
    this.#ended += 1;
    if (testModule.state() === 'failed') this.#failed += 1;
    if (this.#linesDue() === linesBefore) return;
    const failures = this.#failed === 0 ? '' : `, ${this.#failed} with failures`;
    console.log(`ran ${this.#ended} of ${this.#files} test files${failures}`);
  }

  #linesDue() {
    return Math.floor((this.#ended * MAX_LINES) / this.#files);
  }
}
