// What `npm run check` adds to the tests: format, lint, build and what the package holds. One after the other, beside the
// tests, which wait more than they work.
import { UI_TYPE_CHECK, runStep } from './step.mjs';

const CHECKS = [
  ['format', ['oxfmt', '--check']],
  ['UI types', UI_TYPE_CHECK],
  ['lint', ['oxlint']],
  ['build', ['node', 'scripts/build.mjs']],
  ['publint', ['publint', '--strict']],
  ['attw', ['attw', '--pack', '--no-emoji', '--no-color']],
];

/** All of them, so that one run shows all that is wrong. @returns {Promise<string[]>} the names of those that failed */
export async function runChecks() {
  /** @type {string[]} */
  const failed = [];
  for (const [title, command] of CHECKS) if (!(await runStep(title, command))) failed.push(title);
  return failed;
}
