// `ordering-model`: random interleavings of all that can happen to the messages of a key, on the embedded broker in virtual time,
// watched from outside. The rules, with each exception, are in `test/campaign/ordering-model/ordering-model.ts`.
import { checkFeatureScenario } from './features/run-scenario.js';
import { programOf } from './generator.js';
import { explained, runModel } from './ordering-model.js';
import { MODES, type Mode } from './program.js';
import type { Campaign } from '../campaign.js';

const runs = new Map<Mode, number>(MODES.map((mode) => [mode, 0]));

export function modeOf(seed: number): Mode {
  return MODES[seed % MODES.length]!;
}

export const orderingModelCampaign: Campaign = {
  name: 'ordering-model',
  says: 'simulates failures, rebalances, crashes and unloads, also with batches, plugins and transactions; no message may be lost, stuck or out of key order',
  defaultRuns: 100_000,
  // One that violates a rule is made smaller, in up to two thousand runs.
  runLimitMs: 600_000,
  async run(seed) {
    const mode = modeOf(seed);
    const program = programOf(seed, mode);
    const { violations } = await runModel(program);
    runs.set(mode, (runs.get(mode) ?? 0) + 1);
    return [...(await explained(program, violations)), ...(await checkFeatureScenario(seed))];
  },
  summary: () => [...runs].map(([mode, count]) => `${count} in mode ${mode}`).join(', '),
};
