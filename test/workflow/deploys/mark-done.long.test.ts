// Workers of release 1.8.0 honour a compensation that was marked as done.
import { minutes, seconds } from 'pulsework';
import { expect, it } from 'vitest';
import { COMMIT_BY_VERSION } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { Ledger, stuckRefunds } from '../../support/workflow/stuck-refunds.js';
import { current, twoReleases } from '../../support/workflow/two-releases.js';

const RELEASE_1_8 = COMMIT_BY_VERSION['1.8.0'];
const IDS = ['plain', 'scoped', 'remote', 'plain-paused'];

it.for([
  { fleet: 'only workers of 1.8.0', isMixed: false },
  { fleet: 'workers of both releases', isMixed: true },
])('$fleet finish the rollback without the refund', async ({ isMixed }, context) => {
  skipWithoutCommit(context, RELEASE_1_8);
  const ledger = new Ledger();
  const { old, clock, addWorker, addClient } = await twoReleases(
    (release) => [stuckRefunds(ledger, release).order],
    RELEASE_1_8,
  );
  const { workflows } = await addWorker(old);
  await addWorker(isMixed ? current : old);
  const client = await addClient();
  for (const id of IDS) await workflows.start('order', { id, input: null });
  await clock.advanceBy(minutes(2));
  await workflows.pause('order', 'plain-paused');
  await clock.advanceBy(seconds(10));
  ledger.down.delete('refund');

  for (const id of IDS) await client.markDone('order', id, 'charge');
  await workflows.resume('order', 'plain-paused');
  await clock.advanceBy(seconds(10));

  for (const id of IDS) {
    expect(await workflows.describe('order', id), id).toMatchObject({ status: 'failed' });
    expect(ledger.of(id), id).toEqual(['reserve', 'charge', 'release']);
  }
});
