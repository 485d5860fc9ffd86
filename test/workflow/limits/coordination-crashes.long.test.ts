// A sample of the coordination runs of the `workflow-crashes` campaign.
import { expect, it } from 'vitest';
import { runCoordination } from '../../campaign/workflow-crashes/coordination.js';
import { hasRelease, releasedPackage } from '../../support/workflow/released-package.js';

it.each([1, 2, 3, 4, 5, 6, 7, 8])(
  'workflows with schedules, triggers, limits and heartbeats violate no invariant under random faults (seed %i)',

  async (seed) => {
    expect(await runCoordination(seed)).toEqual([]);
  },
);

it("schedules, triggers, limits and heartbeats violate no invariant on the in-memory workflow store of Pulsework's first release", async ({
  skip,
}) => {
  skip(!hasRelease, 'this clone does not contain the released commit');
  const { memoryWorkflowStore } = await releasedPackage();
  expect(await runCoordination(9, memoryWorkflowStore())).toEqual([]);
});
