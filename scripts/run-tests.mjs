// Runs one suite of tests: `node scripts/run-tests.mjs SUITE [NAME]`. NAME selects the files whose path contains it.
// The output ends with the line `N passed, N failed, N skipped`. CONTRIBUTING.md lists what each suite needs.
import process from 'node:process';
import { parseCLI, startVitest } from 'vitest/node';
import { ROOT, TYPE_CHECK, runStep } from './step.mjs';
import { SummaryReporter } from './summary-reporter.mjs';

/** The projects are defined in vitest.config.ts. The type check is what runs the tests in test/types. */
const SUITES = {
  unit: { projects: ['unit'], checksTypes: false },
  node: { projects: ['unit', 'framework'], checksTypes: true },
  integration: {
    projects: ['long', 'toolchain', 'postgres', 'integration', 'packed', 'packed-postgres', 'packed-integration'],
    checksTypes: false,
  },
};

process.chdir(ROOT);
const [suite, ...args] = process.argv.slice(2);
const { projects, checksTypes } = SUITES[suite];
const { filter, options } = parseCLI(['vitest', 'run', ...args]);

const typesPass = !checksTypes || (await runStep('types', TYPE_CHECK));
const summary = new SummaryReporter();
await startVitest('test', filter, { project: projects, ...options, watch: false, reporters: ['default', summary] });

const problems = summary.problems({ wholeSuite: args.length === 0 });
if (!typesPass) problems.push('the type check failed: see the top of this output');
const skips = summary.skipLines();
const failures = [...summary.failureLines(), ...problems.map((problem) => `failed: ${problem}`)];
for (const line of [...skips, ...failures]) console.log(line);

// A problem outside the tests counts as a failed test, so that the last line alone gives the result.
const { passed, failed, skipped } = summary.counts;
console.log(`${passed} passed, ${failed + problems.length} failed, ${skipped} skipped`);
if (problems.length > 0 || failed > 0) process.exitCode = 1;
