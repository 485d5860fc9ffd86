// Runs a traced worker in a process of its own, which registers the OpenTelemetry SDK globally.
import { expect, it } from 'vitest';
import { runProgram } from '../support/process/run-node.js';

it('a sample program yields the expected spans and metrics for a retry and a dead letter with the installed OpenTelemetry', async () => {
  const run = await runProgram('test/support/process/traced-program.mjs');

  expect(run).toEqual({ stdout: `${process.version}: 13 spans, 22 metrics\n`, stderr: '', exit: 0 });
});
