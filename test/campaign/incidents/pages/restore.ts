// The drills of docs/guides/incidents/database-incidents.md.
import assert from 'node:assert/strict';
import { days, minutes } from 'pulsework';
import type { Drill, PageDrills } from '../drill.js';
import { commandsOf } from '../page.js';
import { audit, checkCancelledOrders, loseWrites, repeatCalls } from './restore/lost-writes.js';
import { expectInvoices, openShop, orderAndPay, service, SHIPPED, untilCaughtUp } from './restore/shop.js';
import { replay } from './restore/steps.js';

const RESET = 'Reset the cursors for a large window';

const byReplay: Drill = {
  title: 'a replay recovers the lost orders, and ships none that was paused, cancelled or terminated',
  sections: [
    'Restore the database',
    'Choose the time',
    'Restore and replay',
    'Replay the messages',
    'Check the cancelled orders',
  ],
  service,
  owns: ['database'],
  async run(site) {
    const incident = await loseWrites(site);

    await replay(site, incident.since);
    await replay(site, incident.since);
    await repeatCalls(site);
    await site.startWorker();
    await checkCancelledOrders(site);

    await audit(site, incident);
  },
};

const byReset: Drill = {
  title: 'a reset of the cursors recovers the lost orders, and ships none that was paused, cancelled or terminated',
  sections: [RESET],
  service,
  owns: ['database'],
  async run(site) {
    const section = site.section(RESET);
    const resetCursors = () => site.paste(section.block(0), { variables: { AGE: '1h' } });
    const incident = await loseWrites(site);

    await resetCursors();
    if (section.says('start the workers before steps 3 and 4')) {
      await site.pasteTwice(section.block(1));
      await site.startWorker();
      await untilCaughtUp(site);
      await repeatCalls(site);
      await site.pasteTwice(section.block(2));
    } else {
      await repeatCalls(site);
      await site.startWorker();
    }
    await checkCancelledOrders(site);
    // The second paste meets running workers, and runs that have just ended.
    await resetCursors();

    await audit(site, incident);
  },
};

const shortReset: Drill = {
  title: 'a reset with too short an age discards a waiting order, which the retention lets a longer one recover',
  sections: ['Prepare', RESET],
  service,
  async run(site) {
    const { admin, namespace } = site.servers;
    const section = site.section(RESET);
    const resetBilling = commandsOf(section.block(0))[0]!.replace('acme/shop', namespace);
    await admin.call('DELETE', `/namespaces/${namespace}/retention`);
    await site.pasteTwice(site.section('Prepare').block(0));
    assert.deepEqual(await admin.call('GET', `/namespaces/${namespace}/retention`), {
      retentionTimeInMinutes: days(14) / minutes(1),
      retentionSizeInMB: -1,
    });
    const healthy = await openShop(site);
    await healthy.audit();
    await untilCaughtUp(site);
    await site.stopWorkers();
    await orderAndPay(site, ['waiting']);
    const orderedAtMs = Date.now();
    await site.until('an order that is older than the age', () => Date.now() > orderedAtMs + 2_000);

    await site.run(`AGE=1s; ${resetBilling}`);
    await site.startWorker();
    await site.expectEffects({ waiting: SHIPPED });
    await expectInvoices(site, healthy.ids);
    section.requireWarning('A reset discards the waiting messages that are older than `AGE`', section.block(0));

    await site.run(`AGE=1h; ${resetBilling}`);
    await expectInvoices(site, [...healthy.ids, 'waiting']);
  },
};

export const restore: PageDrills = {
  drills: [byReplay, byReset, shortReset],
  withoutProcedure: { 'What can still be lost or repeated': 'It lists the limits of the steps above it.' },
};
