// Seeds of the `undone-results` campaign.
import { expect, test } from 'vitest';
import { UNCHECKED_RELEASE, UndoneResultsCampaign } from '../../campaign/undone-results/undone-results-campaign.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { IS_FULL, sampleSize } from '../../support/sample.js';

async function runSeeds(check: string, count: number) {
  const campaign = new UndoneResultsCampaign();
  await campaign.setUp({ check });
  const violations: string[] = [];
  for (let seed = 1; seed <= count; seed++) {
    for (const violation of await campaign.run(seed, 0, { check })) violations.push(`seed ${seed}: ${violation}`);
  }
  return { violations, outcomes: [...campaign.counts.keys()] };
}

test('no generated program goes on with a compensated result, or compensates it twice', async () => {
  const { violations, outcomes } = await runSeeds('ledger', sampleSize(20, 100));

  expect(violations).toEqual([]);
  expect(outcomes).toContain('ended completed');
});

test('a retry is planned although earlier retries have run the same commands in another order', async () => {
  const seedWithCycleOfTurns = 5735;

  expect(await new UndoneResultsCampaign().run(seedWithCycleOfTurns, 0, { check: 'ledger' })).toEqual([]);
});

test('the ledger finds both faults in the release that had them', async (context) => {
  context.skip(!IS_FULL, 'builds an earlier release');
  skipWithoutCommit(context, UNCHECKED_RELEASE);
  const { violations } = await runSeeds('old-ledger', 40);

  expect(violations).toContainEqual(expect.stringContaining('the order completes on the compensated'));
  expect(violations).toContainEqual(expect.stringContaining('is compensated twice'));
});

test('a run that the earlier release has retried survives an upgrade, a mixed fleet and a rollback', async (context) => {
  context.skip(!IS_FULL, 'builds an earlier release');
  skipWithoutCommit(context, UNCHECKED_RELEASE);
  const { violations, outcomes } = await runSeeds('deploys', 30);

  expect(violations).toEqual([]);
  expect(outcomes).toContain('answered a query after the end');
});
