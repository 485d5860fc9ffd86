// Generated sagas with all four kinds of step meet faults, and a ledger outside the product checks each effect.
import type { Campaign } from '../campaign.js';
import { play } from './play.js';
import { generateStory } from './program.js';

const counts = new Map<string, number>();

export const declaredSagasCampaign: Campaign = {
  name: 'declared-sagas',
  says: 'runs generated sagas with all four kinds of step through faults; no order is shipped and refunded, shipped twice, or left with an effect that no stuck run names',
  defaultRuns: 100,
  runLimitMs: 300_000,
  choices: { timelines: ['no', 'yes'] },
  async run(seed, _minutes, choices) {
    const { violations, events, timelines } = await play(generateStory(seed));
    for (const event of events) counts.set(event, (counts.get(event) ?? 0) + 1);
    return choices['timelines'] === 'yes' ? [...violations, ...timelines] : violations;
  },
  summary: () =>
    [...counts]
      .toSorted(([a], [b]) => a.localeCompare(b))
      .map(([event, total]) => `${total} ${event}`)
      .join(', '),
};
