// A compensation that got stuck on a release can be marked as done after an upgrade, and during one.
import { minutes, seconds } from 'pulsework';
import { expect, it } from 'vitest';
import { COMMIT_BY_VERSION, LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { Ledger, stuckRefunds } from '../../support/workflow/stuck-refunds.js';
import { current, twoReleases } from '../../support/workflow/two-releases.js';

const IDS = ['plain', 'scoped', 'remote', 'plain-paused'];

it.for([
  { fleet: 'workers that replace those of 1.8.0', commit: COMMIT_BY_VERSION['1.8.0'], hasOld: false, hasNew: true },
  { fleet: 'only workers of the last release', commit: LAST_RELEASE, hasOld: true, hasNew: false },
  { fleet: 'workers of both releases', commit: LAST_RELEASE, hasOld: true, hasNew: true },
])('$fleet finish the rollback without the refund', async ({ commit, hasOld, hasNew }, context) => {
  skipWithoutCommit(context, commit);
  const ledger = new Ledger();
  const { old, clock, addWorker, addClient } = await twoReleases(
    (release) => [stuckRefunds(ledger, release).order],
    commit,
  );
  const first = await addWorker(old);
  for (const id of IDS) await first.workflows.start('order', { id, input: null });
  await clock.advanceBy(minutes(2));
  await first.workflows.pause('order', 'plain-paused');
  await clock.advanceBy(seconds(10));
  if (!hasOld) await first.stop();
  await addWorker(hasNew ? current : old);
  const client = await addClient();
  ledger.down.delete('refund');

  for (const id of IDS) await client.markDone('order', id, 'charge');
  await client.unpause('order', 'plain-paused');
  await clock.advanceBy(seconds(10));

  for (const id of IDS) {
    expect(await client.describe('order', id), id).toMatchObject({ status: 'failed' });
    expect(ledger.of(id), id).toEqual(['reserve', 'charge', 'release']);
  }
});
