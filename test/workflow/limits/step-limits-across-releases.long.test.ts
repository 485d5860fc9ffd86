// A worker of the last release has no step limits. It loses none of the steps that this release has queued.
import { minutes, seconds } from 'pulsework';
import { stepLimit } from 'pulsework/workflow';
import { beforeEach, expect, it } from 'vitest';
import { z } from 'zod';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { range } from '../../support/workflow/limiter-site.js';
import { MeteredProvider } from '../../support/workflow/metered-provider.js';
import { current, twoReleases } from '../../support/workflow/two-releases.js';

const IDS = range(20).map((n) => `${10 + n}`);
const limit = stepLimit('provider', { concurrency: 1 });

beforeEach((context) => skipWithoutCommit(context, LAST_RELEASE));

async function queueSteps() {
  const provider = new MeteredProvider(() => site.clock);
  const site = await twoReleases(
    (release) => [
      release.defineWorkflow({
        name: 'job',
        version: 1,
        input: z.null(),
        run: (flow) => flow.step('call', () => provider.call(flow.id, 500), release === current ? { limit } : {}),
      }),
    ],
    LAST_RELEASE,
  );
  const first = await site.addWorker(current);
  for (const id of IDS) await first.workflows.start('job', { id, input: null });
  await site.clock.advanceBy(seconds(2));
  const expectAllDone = async () => {
    await site.clock.advanceBy(minutes(15));
    expect(provider.names.toSorted()).toEqual(IDS);
    expect(await site.store.list({ name: 'job', status: 'completed', limit: 100 })).toHaveLength(IDS.length);
  };
  return { site, first, expectAllDone };
}

it('queued steps run once beside an old worker', async () => {
  const { site, expectAllDone } = await queueSteps();
  await site.addWorker(site.old);

  await expectAllDone();
});

it('queued steps run once after a rollback', async () => {
  const { site, first, expectAllDone } = await queueSteps();
  await site.addWorker(site.old);
  await first.stop();

  await expectAllDone();
});
