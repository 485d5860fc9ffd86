// `npm run check`: the type, format, lint, build and package checks. All of them run, so that one run shows every problem.
import process from 'node:process';
import { TYPE_CHECK, UI_TYPE_CHECK, runStep } from './step.mjs';

const CHECKS = [
  ['types', TYPE_CHECK],
  ['UI types', UI_TYPE_CHECK],
  ['format', ['oxfmt', '--check']],
  ['lint', ['oxlint']],
  ['build', ['node', 'scripts/build.mjs']],
  ['publint', ['publint', '--strict']],
  ['attw', ['attw', '--pack', '--no-emoji', '--no-color']],
];

for (const [title, command] of CHECKS) if (!(await runStep(title, command))) process.exitCode = 1;
