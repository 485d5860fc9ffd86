// The drills for failed runs that are retried in bulk, or given up.
import assert from 'node:assert/strict';
import {
  CHECKOUT,
  failShipments,
  letOrdersPass,
  openShop,
  PAID,
  REFUNDED,
  SHIPPED,
  untilAll,
} from '../../checkout-orders.js';
import type { Drill } from '../../drill.js';
import type { PasteOptions } from '../../site.js';
import { countKeys, expectAtEnd } from '../../workflow-runs.js';

const HEADING = 'Retry failed workflows';

function startedSince(since: Date): PasteOptions {
  return { names: { ingest: 'checkout' }, variables: { SINCE: since.toISOString(), UNTIL: new Date().toISOString() } };
}

export const retriedInBulk: Drill = {
  title: 'retry-all restarts only the selected failed runs, and charges again each time that they have failed',
  sections: [HEADING],
  service: CHECKOUT,
  async run(site) {
    const section = site.section(HEADING);
    const retryAll = section.block(0);
    const shop = await openShop(site);
    const repairOlder = await failShipments(site, [{ id: 'older' }]);
    const since = new Date();
    const repairCourier = await failShipments(site, [{ id: 'failed' }, { id: 'held', shipment: 'held' }]);
    const repairOthers = await failShipments(site, [{ id: 'forked' }, { id: 'retrying', shipment: 'retries' }]);
    await untilAll(site, ['older', 'failed', 'forked'], 'failed');
    await untilAll(site, ['held'], 'stuck');
    repairOlder();
    repairOthers();
    await shop.workflows.handle('checkout', 'forked').fork({ id: 'copy' });
    await site.untilStatus('checkout', 'copy', 'completed');
    // The skipped original of the fork makes the commands exit with 1.
    const selection = { ...startedSince(since), mayFail: true };

    // The courier still fails for one run.
    const outputs = await site.paste(retryAll, selection);
    for (const { output } of outputs) assert.match(output, /Skipped: .*fork "copy" is completed/);
    await site.expectEffects({ failed: [...REFUNDED, ...REFUNDED], forked: [...REFUNDED, ...SHIPPED] });
    section.requireWarning('charges a refunded order again', retryAll);
    await untilAll(site, ['failed'], 'failed');

    repairCourier();
    await site.pasteTwice(retryAll, selection);
    await letOrdersPass(site, shop);
    await expectAtEnd(site, 'checkout', {
      older: REFUNDED,
      failed: [...REFUNDED, ...REFUNDED, ...SHIPPED],
      forked: [...REFUNDED, ...SHIPPED],
      retrying: SHIPPED,
    });
    section.requireWarning('also retries the runs that have failed again', retryAll);
    await site.expectEffects({ held: PAID });
    assert.equal(countKeys(site, 'ship', 'failed'), 3);
  },
};

export const givenUpAfterFailure: Drill = {
  title: 'giving up on a failed run keeps it out of retry-all, and refunds no healthy order',
  sections: [HEADING],
  service: CHECKOUT,
  async run(site) {
    const section = site.section(HEADING);
    const since = new Date();
    const shop = await openShop(site);
    const repairCourier = await failShipments(site, [{ id: 'hopeless' }, { id: 'waiting', shipment: 'retries' }]);
    await untilAll(site, ['hopeless'], 'failed');

    const advice = /To give up on [^`]*`([^`]+)`/.exec(section.prose)?.[1];
    assert(advice, 'the section does not say how to give up');
    const hopeless = shop.workflows.handle('checkout', 'hopeless');
    for (let round = 1; round <= 2; round++) {
      if (advice === 'cancel({ force: true })') await hopeless.cancel({ force: true });
      else await site.run(`${advice.replace('ingest', 'checkout')} --yes`, { mayFail: true });
    }

    repairCourier();
    await site.pasteTwice(section.block(0), startedSince(since));
    await letOrdersPass(site, shop);
    await expectAtEnd(site, 'checkout', { hopeless: REFUNDED, waiting: SHIPPED });
  },
};
