// Safety costs a saga nothing until it meets a fault. Compares the store's writes with those of the real release 1.9.0.
import { minutes } from 'pulsework';
import type { WorkflowStore } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { interceptMethods } from '../../../src/testing/faults/intercept-methods.js';
import { Fleet } from '../../campaign/saga-ledger/fleet.js';
import { generateStory } from '../../campaign/saga-ledger/generate.js';
import { startOrder } from '../../campaign/saga-ledger/play.js';
import { LEAKING_RELEASE } from '../../campaign/saga-ledger/rollouts.js';
import type { Order } from '../../campaign/saga-ledger/story.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { releasedPackage } from '../../support/workflow/released-package.js';
import { current, type Release } from '../../support/workflow/two-releases.js';

/** The calls that change a run. Each is a commit in a database. */
const COMMITTING_METHODS = new Set<string>([
  'start',
  'append',
  'acquire',
  'renew',
  'write',
  'sent',
  'restore',
] satisfies (keyof WorkflowStore)[]);

async function countCommits(release: Release, order: Order): Promise<number> {
  let commits = 0;
  const store = interceptMethods(current.memoryWorkflowStore(), (method, call) => {
    if (COMMITTING_METHODS.has(method)) commits += 1;
    return call();
  });
  const fleet = new Fleet([order], store);
  try {
    await fleet.deploy([release]);
    const client = await fleet.connectClient(release);
    const commitsAtStart = commits;
    await fleet.run(startOrder(client, order));
    await fleet.clock.advanceBy(minutes(5));
    expect(await store.get({ name: order.type, id: order.id })).toMatchObject({ status: 'completed' });
    return commits - commitsAtStart;
  } finally {
    fleet.close();
  }
}

test('a saga that meets no fault needs no more commits than on release 1.9.0', async (context) => {
  skipWithoutCommit(context, LEAKING_RELEASE);
  const old = await releasedPackage(LEAKING_RELEASE);

  for (const seed of [1, 2, 3]) {
    for (const order of generateStory(seed, { hasFaults: false }).orders) {
      const oldCommits = await countCommits(old, order);
      const commits = await countCommits(current, order);
      expect(commits, `${order.id} of seed ${seed}`).toBeGreaterThan(0);
      expect(commits, `${order.id} of seed ${seed}`).toBeLessThanOrEqual(oldCommits);
    }
  }
});
