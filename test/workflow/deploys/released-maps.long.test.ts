// A map continues after an upgrade from release 1.2.0, and after a rollback to the last release.
import { minutes, seconds } from 'pulsework';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { COMMIT_BY_VERSION, LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases } from '../../support/workflow/two-releases.js';

const ITEMS = Array.from({ length: 12 }, (_, n) => n);

const RELEASE_1_2 = COMMIT_BY_VERSION['1.2.0'];

it.for([
  { deploy: 'an upgrade from 1.2.0', commit: RELEASE_1_2, isRollback: false, concurrency: 1 },
  { deploy: 'an upgrade from 1.2.0', commit: RELEASE_1_2, isRollback: false, concurrency: 2 },
  { deploy: 'a rollback', commit: LAST_RELEASE, isRollback: true, concurrency: 2 },
])('a map with a concurrency of $concurrency sends each item once through $deploy', async (row, context) => {
  const { commit, isRollback, concurrency } = row;
  skipWithoutCommit(context, commit);
  const sent: number[] = [];
  const { old, clock, store, addWorker } = await twoReleases((release) => {
    const send = (n: number, { attempt }: { attempt: number }) =>
      attempt === 1 ? release.retryAfter(minutes(n < 6 ? 1 : 5), 'busy') : (sent.push(n), n);
    return [
      release.defineWorkflow({
        name: 'job',
        version: 1,
        input: z.null(),
        run: (flow) => flow.map('send', ITEMS, send, { concurrency }),
      }),
    ];
  }, commit);
  const first = await addWorker(isRollback ? current : old);
  await first.workflows.start('job', { id: 'a', input: null });
  await clock.advanceBy(seconds(90));
  await first.stop();
  expect((await store.get({ name: 'job', id: 'a' }))?.status).toBe('running');
  await addWorker(isRollback ? old : current);
  await clock.advanceBy(minutes(40));
  expect([(await store.get({ name: 'job', id: 'a' }))?.result, sent.toSorted((a, b) => a - b)]).toEqual([ITEMS, ITEMS]);
});

it('a run survives a rollback after brief failures of its items', async (context) => {
  skipWithoutCommit(context, LAST_RELEASE);
  const { old, clock, store, addWorker } = await twoReleases(
    (release) => [
      release.defineWorkflow({
        name: 'job',
        version: 1,
        input: z.null(),
        async run(flow) {
          const sent = await flow.map('send', ITEMS, (n, { attempt }) =>
            attempt < 3 ? Promise.reject(new Error('connection reset')) : n,
          );
          await flow.sleep('rest', minutes(1));
          return sent;
        },
      }),
    ],
    LAST_RELEASE,
  );
  const worker = await addWorker(current);
  await worker.workflows.start('job', { id: 'a', input: null });
  await clock.advanceBy(seconds(30));
  await worker.stop();
  await addWorker(old);
  await clock.advanceBy(minutes(2));
  expect((await store.get({ name: 'job', id: 'a' }))?.result).toEqual(ITEMS);
});
