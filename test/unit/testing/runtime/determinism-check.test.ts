// How a test kit shows the non-deterministic calls that it does not block.
import { expect, it, onTestFinished, vi } from 'vitest';
import { DeterminismCheck } from '../../../../src/testing/runtime/determinism-check.js';
import { NONDETERMINISM_WARNING } from '../../../../src/workflow/define/determinism.js';
import { running } from '../../../stories/support/story.js';
import { problemLog } from '../../../support/problem-log.js';

it('the same call in several runs is one process warning', async () => {
  const emitWarning = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  onTestFinished(() => emitWarning.mockRestore());
  const check = new DeterminismCheck('testRuntime');
  const { logger } = check.adapt({ ...running(), logger: problemLog().logger }, false);

  for (const reason of ['Date.now()', 'Date.now()', 'Math.random()']) {
    logger.warn(NONDETERMINISM_WARNING, { workflow: 'order', reason });
  }

  expect(emitWarning.mock.calls.map(([text]) => text)).toEqual([
    'testRuntime: workflow order: Date.now()',
    'testRuntime: workflow order: Math.random()',
  ]);
});
