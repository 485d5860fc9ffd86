// The drills for runs that a wrong import has started.
import assert from 'node:assert/strict';
import {
  CHECKOUT,
  denyShipment,
  failShipments,
  openShop,
  PAID,
  placeOrders,
  REFUNDED,
  SHIPPED,
  untilAll,
  untilPauseApplies,
} from '../../checkout-orders.js';
import type { Drill } from '../../drill.js';
import { expectAtEnd, untilTried } from '../../workflow-runs.js';

const HEADING = 'Cancel runs that should not have started';

export const wrongImport: Drill = {
  title: 'the runs of a wrong import are undone once, and a repeat after the pause spares a cleanup',
  sections: [HEADING],
  service: CHECKOUT,
  async run(site) {
    const section = site.section(HEADING);
    const cancelAll = section.block(1);
    const remove = section.block(3);
    const shop = await openShop(site);
    const source = 'import';
    const repairOlder = await failShipments(site, [{ id: 'older', source, shipment: 'retries' }]);
    const since = new Date().toISOString();
    await placeOrders(site, [{ id: 'completed', source }]);
    const repairCourier = await failShipments(site, [
      { id: 'A-1', source, shipment: 'retries' },
      { id: 'cleaning', source, shipment: 'retries', onCancel: 'cleans-up' },
      { id: 'bystander', shipment: 'retries' },
    ]);
    await untilAll(site, ['completed'], 'completed');

    await site.pasteTwice(section.block(0));
    await untilPauseApplies(site, shop);
    repairOlder();
    repairCourier();
    await placeOrders(site, [{ id: 'unstarted', source }]);
    await untilAll(site, ['unstarted'], 'running');
    const attribute = section.says('add `--attribute`') ? '--attribute source=import' : '';
    const selection = {
      names: { '--since': `${attribute} --since` },
      variables: { SINCE: since, UNTIL: new Date().toISOString() },
    };
    await site.pasteTwice(cancelAll, selection);
    await site.expectEffects({ 'A-1': PAID, cleaning: PAID });
    await site.paste(section.block(2));
    await site.expectEffects({ cleaning: [...PAID, 'lock'] });

    await site.paste(cancelAll, selection);
    await site.paste(section.block(2));
    await site.expectEffects({ cleaning: [...PAID, 'lock'] });
    await site.run('pulsework workflows cancel checkout cleaning --force --yes');
    await expectAtEnd(site, 'checkout', {
      'A-1': REFUNDED,
      cleaning: [...PAID, 'lock', 'refund', 'release'],
      unstarted: [],
      completed: SHIPPED,
      older: SHIPPED,
      bystander: SHIPPED,
    });

    await site.paste(remove);
    await placeOrders(site, [{ id: 'A-1' }]);
    await expectAtEnd(site, 'checkout', { 'A-1': [...REFUNDED, ...SHIPPED] });
    // Without the correct run, nothing stops a duplicate of its start.
    await site.paste(remove);
    await placeOrders(site, [{ id: 'A-1' }]);
    await expectAtEnd(site, 'checkout', { 'A-1': [...REFUNDED, ...SHIPPED, ...SHIPPED] });
    section.requireWarning('Do not repeat the command later', remove);
  },
};

export const troubledImport: Drill = {
  title: 'the stuck and blocked runs of a wrong import are refunded too, and an earlier cleanup ends',
  sections: [HEADING],
  service: CHECKOUT,
  async run(site) {
    const section = site.section(HEADING);
    const cancelAll = section.block(1);
    const retryStuck = site.section('Continue a stuck workflow').block(2);
    const { workflows } = await openShop(site);
    const source = 'import';
    const since = new Date().toISOString();
    const repairBank = site.ledger.disturb('refund', 'fails', ['refunding']);
    await placeOrders(site, [{ id: 'blocked', source, bug: 'type-error' }]);
    const repairCourier = await failShipments(site, [
      { id: 'held', source, shipment: 'held' },
      { id: 'refunding', source },
      { id: 'cleaning', source, shipment: 'retries', onCancel: 'cleans-up' },
    ]);
    await untilAll(site, ['held', 'refunding'], 'stuck');
    await untilAll(site, ['blocked'], 'blocked');
    await workflows.cancel('checkout', 'cleaning');
    await untilTried(site, 'lock', 'cleaning');

    await site.paste(section.block(0));
    const [dryRun, request] = await site.paste(cancelAll, {
      names: { '--since': '--attribute source=import --since' },
      variables: { SINCE: since, UNTIL: new Date().toISOString() },
      mayFail: true,
    });
    assert.match(dryRun!.output, /Already cancelled.*"cleaning"\. The cleanup continues/);
    await site.paste(section.block(2));
    await expectAtEnd(site, 'checkout', { cleaning: [...PAID, 'lock', 'unlock', 'refund', 'release'] });

    // Later, a colleague repairs what had held the other runs up.
    await site.deploy('fixed');
    repairBank();
    repairCourier();
    await site.paste(retryStuck, { mayFail: true });
    if (section.says('[decide about that step]')) await denyShipment(site, 'held');
    await expectAtEnd(site, 'checkout', { held: REFUNDED, refunding: REFUNDED, blocked: REFUNDED });
    assert.equal(request!.code, 1);
    section.requireWarning('A blocked run makes the command exit with 1');
  },
};
