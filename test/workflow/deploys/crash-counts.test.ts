// A run that has a count of takeovers, or is blocked for that count, through a rollback. Release 1.7.0 knew no such
// count, and could write to a run that a later release had blocked.
import { minutes, seconds } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { beforeEach, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { crashCountOf } from '../../../src/workflow/storage/runs/crash-counts.js';
import { COMMIT_BY_VERSION, LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { releasedPackage } from '../../support/workflow/released-package.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { current, twoReleases, type Release } from '../../support/workflow/two-releases.js';

const RELEASE_1_7 = COMMIT_BY_VERSION['1.7.0'];
const RELEASE_1_9 = COMMIT_BY_VERSION['1.9.0'];
const KEY = { name: 'order', id: 'a' };

beforeEach((context) => skipWithoutCommit(context, RELEASE_1_7));

/** Starts a run on a worker of `release`, which loses its lease at each try until the run has this count. */
async function withCountedRun(workerDeaths: number, release: Release = current) {
  const ship = vi.fn<() => void>();
  const run = async (flow: ExtendedFlow): Promise<void> => {
    await flow.sleep('wait', seconds(1));
    await flow.step('ship', ship);
  };
  const { old, clock, store, addWorker } = await twoReleases(
    ({ defineWorkflow }) => [defineWorkflow({ name: 'order', version: 1, input: z.null(), run })],
    LAST_RELEASE,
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
  const addCrashingWorker = (crashing: Release) => addWorker(crashing, { store: losingStore });
  const advanceToLostTurn = (count: number) => clock.advanceUntil(() => lostTurnCount === count, { stepMs: 1_000 });
  const first = await addCrashingWorker(release);
  await first.workflows.start('order', { id: 'a', input: null });
  for (let count = 1; count <= workerDeaths + 1; count++) await advanceToLostTurn(count);
  const stored = async () => (await store.get(KEY))!;
  expect(crashCountOf(await stored())).toMatchObject({ workerDeaths });
  return { old, clock, first, ship, stored, addWorker, addCrashingWorker, lostTurnCount: () => lostTurnCount };
}

async function withBlockedRun(release?: Release) {
  const counted = await withCountedRun(3, release);
  await counted.clock.advanceBy(minutes(1));
  expect(await counted.stored()).toMatchObject({ status: 'blocked' });
  return counted;
}

it.each([1, 2])('after a rollback, a run with a count of %i completes without an error', async (workerDeaths) => {
  const { old, clock, first, ship, stored, addWorker } = await withCountedRun(workerDeaths);

  await first.stop();
  await addWorker(old);
  await clock.advanceBy(minutes(1));

  expect(await stored()).toMatchObject({ status: 'completed', error: undefined });
  expect(ship).toHaveBeenCalledOnce();
});

it('after a rollback, a blocked run completes once it is resumed', async () => {
  const { old, clock, first, ship, stored, addWorker } = await withBlockedRun();
  await first.stop();
  const { workflows } = await addWorker(old);
  await clock.advanceBy(seconds(10));
  expect((await workflows.describe('order', 'a'))?.error?.message).toMatch(/^3 workers in a row crashed or froze/);

  await workflows.resume('order', 'a');
  await clock.advanceBy(seconds(10));

  expect(await stored()).toMatchObject({ status: 'completed', error: undefined });
  expect(ship).toHaveBeenCalledOnce();
});

it('a run stays blocked after a worker of 1.7.0 has crashed on it', async () => {
  const blocked = await withBlockedRun(await releasedPackage(RELEASE_1_9));
  const { clock, first, stored, addCrashingWorker, lostTurnCount } = blocked;
  const { wakeMs } = await stored();
  await first.stop();
  const oldWorker = await addCrashingWorker(await releasedPackage(RELEASE_1_7));
  await clock.advanceBy(seconds(10));
  await oldWorker.stop();

  await addCrashingWorker(current);
  await clock.advanceBy(minutes(2));

  expect(lostTurnCount()).toBe(5);
  expect(await stored()).toMatchObject({ status: 'blocked', wakeMs });
});

it('a blocked run completes after a client of 1.7.0 has resumed it', async () => {
  const { clock, first, stored, addWorker } = await withBlockedRun(await releasedPackage(RELEASE_1_9));
  await first.stop();
  const old = await releasedPackage(RELEASE_1_7);
  const other = old.defineWorkflow({ name: 'order', version: 2, input: z.null(), run: async () => undefined });
  const client = await addWorker(old, { definitions: [other] });
  await client.workflows.resume('order', 'a');
  await client.stop();

  await addWorker(current);
  await clock.advanceBy(minutes(1));

  expect(await stored()).toMatchObject({ status: 'completed' });
});
