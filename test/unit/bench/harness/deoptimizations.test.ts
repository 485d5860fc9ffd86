// Finds functions that V8 keeps deoptimizing, in a trace of the running Node version.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { deoptimizationFlags, findRepeatedDeoptimizations } from '../../../../bench/harness/deoptimizations.js';

/** Each function is optimized, and then discards its own code. Two of them share a name. */
const PROGRAM = `
  function repeat(target, times) {
    for (let round = 0; round < times; round++) {
      %PrepareFunctionForOptimization(target);
      target(false);
      target(true);
      %OptimizeFunctionOnNextCall(target);
      target(true);
    }
  }
  repeat(function often(discards) { if (discards) %DeoptimizeNow(); }, 5);
  repeat(function rarely(discards) { if (discards) %DeoptimizeNow(); }, 3);
  repeat(function rarely(discards) { if (discards) %DeoptimizeNow(); }, 3);
`;

it('only a function that was deoptimized more often than the limit is reported', () => {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-deoptimizations-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'trace');

  execFileSync(process.execPath, [...deoptimizationFlags(file), '--allow-natives-syntax', '-e', PROGRAM]);

  expect(findRepeatedDeoptimizations(readFileSync(file, 'utf8'), 3)).toEqual(['often was deoptimized 5 times']);
});
