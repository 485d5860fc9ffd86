// A sample of the coordination runs of the `workflow-crashes` campaign.
import { expect, it } from 'vitest';
import { runCoordination } from '../../campaign/workflow-crashes/coordination.js';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { releasedPackage } from '../../support/workflow/released-package.js';

it.each([1, 2, 3, 4, 5, 6, 7, 8])(
  'workflows with schedules, triggers, limits and heartbeats violate no invariant under random faults (seed %i)',

  async (seed) => {
    expect(await runCoordination(seed)).toEqual([]);
  },
);

it('schedules, triggers, limits and heartbeats violate no invariant on the in-memory workflow store of the last release', async ({
  skip,
}) => {
  skipWithoutCommit({ skip }, LAST_RELEASE);
  const { memoryWorkflowStore } = await releasedPackage(LAST_RELEASE);
  expect(await runCoordination(9, memoryWorkflowStore())).toEqual([]);
});
