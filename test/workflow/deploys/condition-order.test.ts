// The journal decides whether a condition came before a publish, so each release replays the order of the other.
import { seconds } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases } from '../../support/workflow/two-releases.js';

const RELEASE_1_2 = '506a99dd';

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

it.for([
  ['this release', 'release 1.2.0', ['condition', 'publish']],
  ['release 1.2.0', 'this release', ['publish']],
] as const)('a run that %s began keeps its order on %s', async ([first, , result], context) => {
  skipWithoutCommit(context, RELEASE_1_2);
  const fleet = await twoReleases(
    ({ defineWorkflow }) => [
      defineWorkflow({ name: 'job', version: 1, input: z.null(), run: (flow) => run(flow as ExtendedFlow) }),
    ],
    RELEASE_1_2,
  );
  const [before, after] = first === 'this release' ? [current, fleet.old] : [fleet.old, current];
  const beginner = await fleet.addWorker(before);
  await beginner.workflows.start('job', { id: 'a', input: null });
  await fleet.clock.advanceBy(seconds(5));
  await beginner.stop();
  const finisher = await fleet.addWorker(after);
  await finisher.workflows.signal('job', 'a', 'finish', null);
  await fleet.clock.advanceBy(seconds(5));

  expect((await fleet.store.read({ name: 'job', id: 'a' }))?.record).toMatchObject({ status: 'completed', result });
});
