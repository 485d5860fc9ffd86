// `faults`: runs handlers under `broker.inject`. No message may be lost, left in the backlog or handled out of turn.
import type { FaultName } from '../../../src/testing.js';
import { FAULT_SHAPES, runFaultProgram } from './fault-program.js';
import type { Campaign } from '../campaign.js';

const totals = new Map<FaultName, number>();

export const faultsCampaign: Campaign = {
  name: 'faults',
  says: 'injects embedded broker faults on every subscription type; messages must be handled or dead-lettered in key order',
  defaultRuns: 1_000,
  async run(seed) {
    const shape = FAULT_SHAPES[seed % FAULT_SHAPES.length] ?? { type: 'shared' };
    const { counts, violations } = await runFaultProgram(seed, shape);
    for (const [name, count] of Object.entries(counts) as [FaultName, number][]) {
      totals.set(name, (totals.get(name) ?? 0) + count);
    }
    return violations.map((violation) => `${shape.type}, ordering ${shape.ordering ?? 'none'}: ${violation}`);
  },
  summary: () => [...totals].map(([name, count]) => `${count} ${name}`).join(', '),
};
