// A Vitest reporter that writes the result of each test to `RESULTS_FILE` in the folder of the run.
import { writeFileSync } from 'node:fs';
import type { Reporter, TestModule } from 'vitest/node';

export const RESULTS_FILE = 'results.json';

export interface TestResult {
  readonly file: string;
  /** With the titles of its suites, as in `suite > test`. Empty for an error outside any test. */
  readonly test: string;
  readonly state: 'passed' | 'failed' | 'skipped' | 'pending';
  readonly error?: string | undefined;
}

export default class ResultsReporter implements Reporter {
  onTestRunEnd(modules: readonly TestModule[], unhandledErrors: readonly { readonly message: string }[]): void {
    const outside = (file: string, errors: readonly { readonly message: string }[]) =>
      errors.map(({ message }) => ({ file, test: '', state: 'failed', error: message }) as const);
    const results: TestResult[] = modules.flatMap((module) => {
      const file = module.relativeModuleId;
      const tests = [...module.children.allTests()].map((test) => {
        const { state, errors } = test.result();
        return { file, test: test.fullName, state, error: errors?.[0]?.message };
      });
      const errors = [module, ...module.children.allSuites()].flatMap((each) => each.errors());
      return [...tests, ...outside(file, errors)];
    });
    writeFileSync(RESULTS_FILE, JSON.stringify([...results, ...outside('an unhandled error', unhandledErrors)]));
  }
}
