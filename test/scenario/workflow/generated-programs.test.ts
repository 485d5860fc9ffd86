// A sample of the `workflow-programs` campaign.
import { expect, it } from 'vitest';
import { workflowProgramsCampaign } from '../../campaign/workflow-programs/workflow-programs-campaign.js';

it('generated workflows behave the same with replay as in plain memory', { timeout: 300_000 }, async () => {
  for (let seed = 1; seed <= 200; seed++)
    expect(await workflowProgramsCampaign.run(seed, 0, { check: 'reference' }), `seed ${seed}`).toEqual([]);
});

it('generated sagas keep the rules for the end of a run', { timeout: 300_000 }, async () => {
  for (let seed = 1; seed <= 200; seed++)
    expect(await workflowProgramsCampaign.run(seed, 0, { check: 'invariants' }), `seed ${seed}`).toEqual([]);
});
