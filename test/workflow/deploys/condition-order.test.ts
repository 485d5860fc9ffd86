// The journal decides whether a condition came before a publish, so a run keeps the order of release 1.2.0.
import { seconds } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { COMMIT_BY_VERSION } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases } from '../../support/workflow/two-releases.js';

const RELEASE_1_2 = COMMIT_BY_VERSION['1.2.0'];

async function run(flow: ExtendedFlow): Promise<readonly string[]> {
  const order: string[] = [];
  void flow
    .condition('always', () => true)
    .then(
      () => flow.step('note', () => undefined),
      () => undefined,
    );
  void flow.condition('early', () => order.length === 0).then(() => order.push('condition'));
  await flow.publish('out', null);
  order.push('publish');
  await flow.signal('finish');
  return order;
}

it('a run that release 1.2.0 began keeps its order', async (context) => {
  skipWithoutCommit(context, RELEASE_1_2);
  const fleet = await twoReleases(
    ({ defineWorkflow }) => [defineWorkflow({ name: 'job', version: 1, input: z.null(), run })],
    RELEASE_1_2,
  );
  const beginner = await fleet.addWorker(fleet.old);
  await beginner.workflows.start('job', { id: 'a', input: null });
  await fleet.clock.advanceBy(seconds(5));
  await beginner.stop();
  const finisher = await fleet.addWorker(current);
  await finisher.workflows.signal('job', 'a', 'finish', null);
  await fleet.clock.advanceBy(seconds(5));

  expect((await fleet.store.read({ name: 'job', id: 'a' }))?.record).toMatchObject({
    status: 'completed',
    result: ['publish'],
  });
});
