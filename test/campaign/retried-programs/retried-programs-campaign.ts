// Generated orders fail or are stopped, and are then retried or forked. A provider outside the product judges each effect.
import type { Campaign } from '../campaign.js';
import { play, type Verdict } from './play.js';
import { generateProgram } from './program.js';

const counts = new Map<Verdict, number>();

export const retriedProgramsCampaign: Campaign = {
  name: 'retried-programs',
  says: 'retries and forks generated orders, plainly and with keepFinished; each is refused, or completes with every effect once and none that relies on undone work',
  defaultRuns: 5_000,
  async run(seed) {
    const program = generateProgram(seed);
    const { verdict, violations, events } = await play(program);
    counts.set(verdict, (counts.get(verdict) ?? 0) + 1);
    return violations.length === 0 ? [] : [...violations, events.join(', '), JSON.stringify(program)];
  },
  summary: () => [...counts].map(([verdict, count]) => `${count} ${verdict}`).join(', '),
};
