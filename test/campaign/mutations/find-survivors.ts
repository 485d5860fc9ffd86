// Decides which mutants the tests catch, with few test runs. The mutants of a suite run together. After a failure, only
// the failed file runs again to find the cause, and the suite continues with the files that have not yet passed.
import type { Mutant } from './mutants.js';
import type { Stage, Suite } from './suites.js';

export interface TestRun {
  readonly passed: readonly string[];
  /** The files that failed, hung or crashed. A run stops at its first failure, so other files may be in neither list. */
  readonly failed: readonly string[];
}

export interface Tests {
  list(suite: Suite): Promise<readonly string[]>;
  run(suite: Suite, files: readonly string[], mutants: readonly Mutant[]): Promise<TestRun>;
}

export interface Verdicts {
  /** With the test file that caught each. */
  readonly caught: ReadonlyMap<Mutant, string>;
  readonly survivors: readonly Mutant[];
  /** The files that fail without any mutant, and therefore catch nothing. */
  readonly brokenFiles: readonly string[];
}

export async function findSurvivors(
  mutants: readonly Mutant[],
  stages: readonly Stage[],
  tests: Tests,
): Promise<Verdicts> {
  const search = new Search(tests);
  for (const suiteOf of stages) {
    for (const suite of new Set(mutants.map(({ path }) => suiteOf(path)))) {
      if (suite === undefined) continue;
      await search.runSuite(
        suite,
        mutants.filter(({ path }) => suiteOf(path) === suite),
      );
    }
  }
  return { caught: search.caught, survivors: search.survivorsOf(mutants), brokenFiles: [...search.brokenFiles] };
}

class Search {
  readonly caught = new Map<Mutant, string>();
  readonly brokenFiles = new Set<string>();
  readonly #tests: Tests;

  constructor(tests: Tests) {
    this.#tests = tests;
  }

  survivorsOf(mutants: readonly Mutant[]): Mutant[] {
    return mutants.filter((mutant) => !this.caught.has(mutant));
  }

  async runSuite(suite: Suite, mutants: readonly Mutant[]): Promise<void> {
    if (this.survivorsOf(mutants).length === 0) return;
    let files = await this.#tests.list(suite);
    while (files.length > 0 && this.survivorsOf(mutants).length > 0) {
      const { passed, failed } = await this.#tests.run(suite, files, this.survivorsOf(mutants));
      if (failed.length === 0) return;
      for (const file of failed) {
        if (await this.#fails(suite, file, [])) this.brokenFiles.add(file);
        else await this.#bisect(suite, file, this.survivorsOf(mutants));
      }
      files = files.filter((file) => !passed.includes(file) && !failed.includes(file));
    }
  }

  async #bisect(suite: Suite, file: string, mutants: readonly Mutant[]): Promise<void> {
    const middle = Math.ceil(mutants.length / 2);
    for (const half of [mutants.slice(0, middle), mutants.slice(middle)]) {
      if (half.length === 0 || !(await this.#fails(suite, file, half))) continue;
      if (half.length === 1) await this.#confirm(suite, file, half[0]!);
      else await this.#bisect(suite, file, half);
    }
  }

  /** The file has failed with this mutant alone, but it may be flaky, or its server may have gone down meanwhile. */
  async #confirm(suite: Suite, file: string, mutant: Mutant): Promise<void> {
    if (!(await this.#fails(suite, file, [mutant]))) return;
    if (await this.#fails(suite, file, [])) this.brokenFiles.add(file);
    else this.caught.set(mutant, file);
  }

  async #fails(suite: Suite, file: string, mutants: readonly Mutant[]): Promise<boolean> {
    return (await this.#tests.run(suite, [file], mutants)).failed.length > 0;
  }
}
