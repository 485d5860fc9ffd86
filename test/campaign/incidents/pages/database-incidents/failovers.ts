// A replica that is behind replaces the primary.
import assert from 'node:assert/strict';
import type { Drill } from '../../drill.js';
import { each, numbered } from '../../numbered.js';
import type { Site } from '../../site.js';
import {
  complete,
  expectInvoices,
  openShop,
  order,
  sendMails,
  service,
  SHIPPED,
  untilCaughtUp,
} from '../restore/shop.js';
import { replay, takeBackup } from '../restore/steps.js';

const DOWN = 'The database is down';
const LOST_MAILS = numbered('lost-mail', 3);
const NEW_MAILS = numbered('new-mail', 3);

/** Makes writes that the replica lacks, and crashes the primary. */
async function crashWithLag(site: Site): Promise<void> {
  await complete(site, ['lost']);
  await sendMails(site, LOST_MAILS);
  await untilCaughtUp(site);
  await site.servers.database!.crash();
}

/** @returns the runs that the replay names as ended */
async function followRestore(site: Site, since: Date): Promise<string[]> {
  await site.stopWorkers();
  const endedRuns = await replay(site, since);
  await site.startWorker();
  return endedRuns;
}

export const promotion: Drill = {
  title: 'the promotion of a lagging replica loses no order and no new outbox message',
  sections: [DOWN],
  service,
  owns: ['database'],
  async run(site) {
    const opening = new Date();
    const healthy = await openShop(site);
    await complete(site, ['old']);
    const promoteReplica = await takeBackup(site);
    await crashWithLag(site);

    if (site.section(DOWN).says('Stop the workers before you promote a replica that is behind')) {
      await site.stopWorkers();
      await promoteReplica();
      await followRestore(site, opening);
      await sendMails(site, NEW_MAILS);
    } else {
      // The workers reconnect before anybody has read the lag.
      await promoteReplica();
      await sendMails(site, NEW_MAILS);
      await followRestore(site, opening);
    }

    await healthy.audit();
    await site.untilStatus('checkout', 'lost', 'completed');
    await site.expectEffects({ ...each(['old', 'lost'], SHIPPED), ...each([...LOST_MAILS, ...NEW_MAILS], ['mail']) });
    await expectInvoices(site, ['old', 'lost', ...healthy.ids]);
  },
};

export const automaticFailover: Drill = {
  title: 'an automatic failover expires a shipped order, but drops no new outbox message',
  sections: [DOWN],
  service,
  owns: ['database'],
  async run(site) {
    const section = site.section(DOWN);
    const opening = new Date();
    const healthy = await openShop(site);
    await order(site, ['hasty']);
    const promoteReplica = await takeBackup(site);
    await site.publishIds('payments', ['hasty']);
    await site.untilStatus('checkout', 'hasty', 'completed');
    await crashWithLag(site);

    await promoteReplica();
    await sendMails(site, NEW_MAILS);
    await site.untilStatus('checkout', 'hasty', 'completed');
    assert.deepEqual(await followRestore(site, opening), ['hasty']);
    await site.untilStatus('checkout', 'lost', 'completed');
    await site.expectEffects({ hasty: [...SHIPPED, 'expire'], ...each(NEW_MAILS, ['mail']) });
    section.requireWarning('Runs that have timed out since the failover may have been paid and shipped');

    await healthy.audit();
    await site.expectEffects({ lost: SHIPPED, ...each([...LOST_MAILS, ...NEW_MAILS], ['mail']) });
    await expectInvoices(site, ['hasty', 'lost', ...healthy.ids]);
  },
};
