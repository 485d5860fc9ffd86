// Looking at a large value does not end the worker that serves the dashboard.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { runProgram } from '../../support/process/run-node.js';

it.each([
  ['nested', 'plain'],
  ['decimals', 'redact'],
])(
  'a worker with a 256 MB heap shows 4 MB values on every page (%s, %s)',
  { timeout: 180_000 },
  async (shape, rule) => {
    const folder = await mkdtemp(join(tmpdir(), 'pulsework-large-'));
    onTestFinished(() => rm(folder, { recursive: true, force: true }));
    const env = { NODE_OPTIONS: '--max-old-space-size=256' };

    const { exit, stdout, stderr } = await runProgram('test/dashboard/server/large-values-worker.ts', {
      args: [folder, shape, rule],
      env,
    });

    expect(exit, stdout + stderr).toBe(0);
    expect(new Set(stdout.match(/^\d+/gm)), stdout).toEqual(new Set(['200']));
  },
);
