// A Vitest reporter that tells the parent process about each test file at once, because a mutant can hang the run.
import { relative } from 'node:path';
import process from 'node:process';
import type { Reporter, TestCase, TestModule } from 'vitest/node';

export interface FileEvent {
  readonly file: string;
  readonly state: 'running' | 'passed' | 'failed';
}

function tell(file: string, state: FileEvent['state']): void {
  process.send?.({ file: relative(process.cwd(), file), state } satisfies FileEvent);
}

export default class FileReporter implements Reporter {
  /** After a failure, Vitest skips the remaining tests of other files and reports those files as passed. */
  #hasFailed = false;

  onTestModuleQueued({ moduleId }: TestModule): void {
    tell(moduleId, 'running');
  }

  onTestCaseResult(test: TestCase): void {
    this.#report(test.module, test.ok() ? 'running' : 'failed');
  }

  onTestModuleEnd(module: TestModule): void {
    this.#report(module, module.ok() ? 'passed' : 'failed');
  }

  onTestRunEnd(_modules: readonly TestModule[], unhandledErrors: readonly Readonly<Record<string, unknown>>[]): void {
    for (const { VITEST_TEST_PATH: file } of unhandledErrors) if (typeof file === 'string') tell(file, 'failed');
  }

  #report({ moduleId }: TestModule, state: FileEvent['state']): void {
    if (state === 'failed') this.#hasFailed = true;
    if (state === 'failed' || !this.#hasFailed) tell(moduleId, state);
  }
}
