// A map that workers of this release and of 1.2.0 take over from each other.
import { minutes, seconds } from 'pulsework';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { hasCommit } from '../../support/workflow/released-package.js';
import { current, twoReleases } from '../../support/workflow/two-releases.js';

const ITEMS = Array.from({ length: 12 }, (_, n) => n);

it.for([
  ['runs on both, if no item has given up its slot', 1, 'send'],
  ['waits for this release, once an item has given up its slot', 2, 'journal format 6'],
] as const)('a map %s', async ([, concurrency, waitOnOldWorker], context) => {
  context.skip(!hasCommit('506a99dd'), 'the clone lacks the commit of 1.2.0');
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
  }, '506a99dd');
  for (const [release, forMs] of [
    [old, seconds(90)],
    [current, seconds(90)],
    [old, minutes(5)],
  ] as const) {
    const worker = await addWorker(release);
    await worker.workflows.start('job', { id: 'a', input: null });
    await clock.advanceBy(forMs);
    await worker.stop();
  }
  expect((await store.get({ name: 'job', id: 'a' }))?.waits.at(-1)?.name).toContain(waitOnOldWorker);
  expect(sent).toHaveLength(6);
  await addWorker(current);
  await clock.advanceBy(minutes(35));
  expect([(await store.get({ name: 'job', id: 'a' }))?.result, sent.toSorted((a, b) => a - b)]).toEqual([ITEMS, ITEMS]);
});

it('a run survives a rollback after brief failures of its items', async (context) => {
  context.skip(!hasCommit('506a99dd'), 'the clone lacks the commit of 1.2.0');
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
    '506a99dd',
  );
  const worker = await addWorker(current);
  await worker.workflows.start('job', { id: 'a', input: null });
  await clock.advanceBy(seconds(30));
  await worker.stop();
  await addWorker(old);
  await clock.advanceBy(minutes(2));
  expect((await store.get({ name: 'job', id: 'a' }))?.result).toEqual(ITEMS);
});
