// Generated sagas without safety options meet faults, and a ledger outside the product checks each effect.
import { workflowTimeline } from '../../../src/workflow/client/timeline.js';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { hasCommit } from '../../support/git-history.js';
import type { Campaign } from '../campaign.js';
import { smallest } from '../shrink.js';
import { generateStory } from './generate.js';
import type { Violation } from './ledger.js';
import type { Outcome } from './play.js';
import { ROLLOUT_NAMES, playThrough, type RolloutName } from './rollouts.js';
import { simplerStories } from './shrink.js';
import type { Story } from './story.js';

const MAX_SHRINK_TRIES = 300;

const counts = new Map<string, number>();

function count(label: string, more: number = 1): void {
  counts.set(label, (counts.get(label) ?? 0) + more);
}

const countOrders = (violations: readonly Violation[]): number =>
  new Set(violations.map(({ orderId }) => orderId)).size;

function countOutcome(story: Story, { violations, verdicts, answers }: Outcome): void {
  count('orders', story.orders.length);
  count('wrong orders', countOrders(violations));
  for (const verdict of verdicts) count(`payments ${verdict}`);
  for (const { question, command } of answers) count(`${command} for ${question.kind}`);
}

async function describeSmallest(story: Story, rollout: RolloutName, { orderId, kind }: Violation): Promise<string> {
  const violates = async (simpler: Story): Promise<boolean> => {
    if (!simpler.orders.some(({ id }) => id === orderId)) return false;
    const { violations } = await playThrough(simpler, rollout);
    return violations.some((each) => each.orderId === orderId && each.kind === kind);
  };
  const found = await smallest(story, simplerStories, violates, MAX_SHRINK_TRIES);
  const { violations, answers, histories } = await playThrough(found, rollout);
  return [
    `the smallest story is ${JSON.stringify(found)}`,
    ...new Set(violations.map(({ text }) => text)),
    ...answers.map(({ record, question, command }) => `operator: ${command} ${record.id} at ${question.stepName}`),
    ...histories.map(workflowTimeline),
  ].join('\n');
}

export const sagaLedgerCampaign: Campaign = {
  name: 'saga-ledger',
  says: 'runs generated sagas without safety options through faults; each effect is kept, undone once or left to a stuck run, and truthful answers settle every run',
  defaultRuns: 100,
  runLimitMs: 300_000,
  choices: { rollout: ROLLOUT_NAMES, shrink: ['no', 'yes'] },
  async setUp({ rollout = 'current' }) {
    if (rollout === 'current' || hasCommit(LAST_RELEASE)) return undefined;
    return `it needs a clone that contains commit ${LAST_RELEASE}`;
  },
  async run(seed, _minutes, choices) {
    const rollout = (choices['rollout'] ?? 'current') as RolloutName;
    const story = generateStory(seed);
    const outcome = await playThrough(story, rollout);
    countOutcome(story, outcome);
    const lines = [...new Set(outcome.violations.map(({ orderId, text }) => `${orderId}: ${text}`))];
    const [first] = outcome.violations;
    if (first !== undefined && choices['shrink'] === 'yes') lines.push(await describeSmallest(story, rollout, first));
    return lines;
  },
  summary: () => [...counts].map(([label, total]) => `${total} ${label}`).join(', '),
};
