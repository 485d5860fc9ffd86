// A sample of the control programs in the `workflow-programs` and `workflow-crashes` campaigns.
import { expect, it } from 'vitest';
import { controlViolations } from '../../campaign/workflow-control/control-invariants.js';
import { runControl } from '../../campaign/workflow-control/control-run.js';

it.each([
  { hasFaults: false, seeds: 20 },
  { hasFaults: true, seeds: 4 },
])(
  'random workflows with cancellation scopes, children and reused ids violate no invariant: %j',
  { timeout: 300_000 },
  async (sample) => {
    for (let seed = 1; seed <= sample.seeds; seed++) {
      expect(controlViolations(await runControl(seed, sample)), `seed ${seed}`).toEqual([]);
    }
  },
);
