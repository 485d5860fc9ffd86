// A sample of the coordination runs of the `workflow-crashes` campaign.
import { expect, it } from 'vitest';
import { runCoordination } from '../../campaign/workflow-crashes/coordination.js';

it.each([1, 2, 3, 4, 5, 6, 7, 8, 9])(
  'workflows with schedules, triggers, limits and heartbeats violate no invariant under random faults (seed %i)',

  async (seed) => {
    expect(await runCoordination(seed)).toEqual([]);
  },
);
