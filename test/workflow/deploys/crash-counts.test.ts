// Workers and clients of release 1.7.0 beside a run that has a count of takeovers, or is blocked for that count.
import { minutes, seconds } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { beforeEach, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { crashCountOf } from '../../../src/workflow/records/crash-counts.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { current, twoReleases, type Release } from '../../support/workflow/two-releases.js';

const RELEASE_1_7 = 'ee226efd';
const KEY = { name: 'order', id: 'a' };

beforeEach((context) => skipWithoutCommit(context, RELEASE_1_7));

/** Starts a run on a worker of this release, which loses its lease at each try until the run has this count. */
async function withCountedRun(workerDeaths: number) {
  const ship = vi.fn<() => void>();
  const run = async (flow: ExtendedFlow): Promise<void> => {
    await flow.sleep('wait', seconds(1));
    await flow.step('ship', ship);
  };
  const { old, clock, store, addWorker } = await twoReleases(
    (release) => [release.defineWorkflow({ name: 'order', version: 1, input: z.null(), run })],
    RELEASE_1_7,
  );
  let lostTurnCount = 0;
  // The store rejects the turn after the timer, which leaves the same record as a crash in that turn.
  const losingStore = storeWith(store, {
    write(key, write) {
      if (!write.entries.some(({ kind }) => kind === 'completed')) return store.write(key, write);
      lostTurnCount += 1;
      return store.write(key, { ...write, epoch: -1 });
    },
  });
  const addCrashingWorker = (release: Release) => addWorker(release, { store: losingStore });
  const advanceToLostTurn = (count: number) => clock.advanceUntil(() => lostTurnCount === count, { stepMs: 1_000 });
  const first = await addCrashingWorker(current);
  await first.workflows.start('order', { id: 'a', input: null });
  for (let count = 1; count <= workerDeaths + 1; count++) await advanceToLostTurn(count);
  const stored = async () => (await store.get(KEY))!;
  expect(crashCountOf(await stored())).toMatchObject({ workerDeaths });
  return { old, clock, first, ship, stored, addWorker, addCrashingWorker, lostTurnCount: () => lostTurnCount };
}

async function withBlockedRun() {
  const counted = await withCountedRun(3);
  await counted.clock.advanceBy(minutes(1));
  expect(await counted.stored()).toMatchObject({ status: 'blocked' });
  return counted;
}

it.each([1, 2, 3])('after a rollback, a run with a count of %i completes without an error', async (workerDeaths) => {
  const { old, clock, first, ship, stored, addWorker } = await withCountedRun(workerDeaths);

  await first.stop();
  await addWorker(old);
  await clock.advanceBy(minutes(1));

  expect(await stored()).toMatchObject({ status: 'completed', error: undefined });
  expect(ship).toHaveBeenCalledOnce();
});

it('an old worker with corrected code completes a blocked run when it starts', async () => {
  const { old, clock, ship, stored, addWorker } = await withBlockedRun();

  await addWorker(old);
  await clock.advanceBy(seconds(10));

  expect(await stored()).toMatchObject({ status: 'completed', error: undefined });
  expect(ship).toHaveBeenCalledOnce();
});

it('a run stays blocked for new workers after an old worker has crashed on it', async () => {
  const { old, clock, stored, addCrashingWorker, lostTurnCount } = await withBlockedRun();
  const { wakeMs } = await stored();

  const oldWorker = await addCrashingWorker(old);
  await clock.advanceBy(seconds(10));
  await oldWorker.stop();
  await clock.advanceBy(minutes(2));

  expect(lostTurnCount()).toBe(5);
  expect(await stored()).toMatchObject({ status: 'blocked', wakeMs });
});

it('an old client reads the reason of a blocked run, and its resume makes a new worker try the run', async () => {
  const { old, clock, first, stored, addWorker } = await withBlockedRun();
  await first.stop();
  await addWorker(current);
  const other = old.defineWorkflow({ name: 'order', version: 2, input: z.null(), run: async () => undefined });
  const { workflows } = await addWorker(old, { definitions: [other] });
  await clock.advanceBy(seconds(10));
  expect((await workflows.describe('order', 'a'))?.error?.message).toMatch(/^3 workers in a row crashed or froze/);

  await workflows.resume('order', 'a');
  await clock.advanceBy(seconds(10));

  expect(await stored()).toMatchObject({ status: 'completed' });
});
