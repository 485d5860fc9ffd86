// Safety costs a saga nothing until it meets a fault.
import { minutes } from 'pulsework';
import type { WorkflowStore } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { interceptMethods } from '../../../src/testing/faults/intercept-methods.js';
import { Fleet } from '../../campaign/saga-ledger/fleet.js';
import { generateStory } from '../../campaign/saga-ledger/generate.js';
import { startOrder } from '../../campaign/saga-ledger/play.js';
import type { Order } from '../../campaign/saga-ledger/story.js';
import { current } from '../../support/workflow/two-releases.js';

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

async function countCommits(order: Order): Promise<number> {
  let commits = 0;
  const store = interceptMethods(current.memoryWorkflowStore(), (method, call) => {
    if (COMMITTING_METHODS.has(method)) commits += 1;
    return call();
  });
  const fleet = new Fleet([order], store);
  try {
    await fleet.deploy([current]);
    const client = await fleet.connectClient(current);
    const commitsAtStart = commits;
    await fleet.run(startOrder(client, order));
    await fleet.clock.advanceBy(minutes(5));
    expect(await store.get({ name: order.type, id: order.id })).toMatchObject({ status: 'completed' });
    return commits - commitsAtStart;
  } finally {
    fleet.close();
  }
}

test.for([
  { seed: 1, commits: [39, 27, 11, 42, 21, 9, 46, 14, 18, 16] },
  { seed: 2, commits: [29, 15, 25, 24, 27, 46, 7, 21, 72, 43] },
  { seed: 3, commits: [53, 9, 15, 14, 44, 25, 49, 76, 9, 24] },
])('the sagas of seed $seed, which meet no fault, need the same commits as on 2.0.0', async ({ seed, commits }) => {
  const counts: number[] = [];
  for (const order of generateStory(seed, { hasFaults: false }).orders) counts.push(await countCommits(order));

  expect(counts).toEqual(commits);
});
