// A mistake that release 1.9.0 has run past stays in the past. This release and the last one block each other's mistakes.
import { hours, minutes } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { beforeEach, describe, expect, it } from 'vitest';
import { z } from 'zod';
import { COMMIT_BY_VERSION, LAST_RELEASE, type Release as Commit } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases, type Release } from '../../support/workflow/two-releases.js';

class Check {
  score = 99;
  get isFraud(): boolean {
    return this.score > 80;
  }
}

type Mistake = (flow: ExtendedFlow, release: Release) => Promise<unknown>;

const MISTAKES: Readonly<Record<string, Mistake>> = {
  'a rejected message': (flow, { topic }) => flow.publish(topic('notes', { payload: z.string().max(1) }), 'long'),
  'a bug in Promise.any': (flow) => Promise.any([flow.sleep('rest', 1).then(() => JSON.parse('{') as unknown)]),
  'a getter': async (flow) => {
    const { isFraud } = await flow.step('check', () => new Check());
    await flow.sleep('review', 1);
    throw flow.failure(`fraud: ${isFraud}`);
  },
};

beforeEach((context) => skipWithoutCommit(context, LAST_RELEASE));

describe.each(Object.entries(MISTAKES))('a run with %s', (_, mistake) => {
  /** The refund takes an hour, so the second release takes over in the middle of a rollback. */
  async function afterDeploy(commit: Commit, direction: 'upgrade' | 'rollback') {
    const isRollback = direction === 'rollback';
    const refunds: string[] = [];
    const order = (release: Release) =>
      release.defineWorkflow({
        name: 'order',
        version: 1,
        input: z.null(),
        async run(flow) {
          await flow.step('charge', () => 'paid', {
            compensate: (_paid, { attempt }) =>
              attempt === 1 ? release.retryAfter(hours(1)) : void refunds.push(flow.id),
          });
          await mistake(flow, release);
        },
      });
    const fleet = await twoReleases((release) => [order(release)], commit);
    const first = await fleet.addWorker(isRollback ? current : fleet.old);
    await first.workflows.start('order', { id: 'A', input: null });
    await fleet.clock.advanceBy(minutes(1));
    await first.stop();
    await fleet.addWorker(isRollback ? fleet.old : current);
    await fleet.clock.advanceBy(hours(2));
    return { status: (await fleet.store.get({ name: 'order', id: 'A' }))?.status, refunds };
  }

  it('finishes the rollback that release 1.9.0 has begun', async () => {
    expect(await afterDeploy(COMMIT_BY_VERSION['1.9.0'], 'upgrade')).toEqual({ status: 'failed', refunds: ['A'] });
  });

  it.each(['upgrade', 'rollback'] as const)(
    'stays blocked through the %s beside the last release',
    async (direction) => {
      expect(await afterDeploy(LAST_RELEASE, direction)).toEqual({ status: 'blocked', refunds: [] });
    },
  );
});
