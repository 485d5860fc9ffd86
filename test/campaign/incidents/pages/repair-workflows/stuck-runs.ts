// The drill for runs that wait at a failed refund or a held step.
import assert from 'node:assert/strict';
import {
  CHECKOUT,
  failShipments,
  letOrdersPass,
  openShop,
  PAID,
  refundByHand,
  REFUNDED,
  SHIPPED,
  untilAll,
} from '../../checkout-orders.js';
import type { Drill } from '../../drill.js';
import { countKeys, expectAtEnd, untilEnded } from '../../workflow-runs.js';

export const stuckRuns: Drill = {
  title: 'stuck refunds and held steps finish once, although each command is pasted early and twice',
  sections: ['Continue a stuck workflow'],
  service: CHECKOUT,
  async run(site) {
    const section = site.section('Continue a stuck workflow');
    const retry = section.block(1);
    const retryAll = section.block(2);
    const shop = await openShop(site);
    const repairBank = site.ledger.disturb('refund', 'fails');
    const repairCourier = await failShipments(site, [
      { id: 'A-1', shipment: 'retries' },
      { id: 'failed' },
      { id: 'paused' },
      { id: 'by-hand' },
      { id: 'held', shipment: 'held' },
      { id: 'retrying', refund: 'retries' },
    ]);
    await shop.workflows.cancel('checkout', 'A-1');
    const stuck = ['A-1', 'failed', 'paused', 'by-hand', 'held'];
    await untilAll(site, stuck, 'stuck');
    await shop.workflows.pause('checkout', 'paused');

    const [list] = await site.paste(section.block(0));
    for (const id of stuck) assert(list!.output.includes(id), `the list lacks ${id}`);

    // The cause is not fixed yet.
    await site.paste(retry, { names: { 'A-1': 'retrying' }, mayFail: true });
    await site.paste(retryAll, { mayFail: true });
    await letOrdersPass(site, shop);
    await untilAll(site, stuck, 'stuck');

    await refundByHand(site, 'by-hand');
    repairBank();
    repairCourier();
    await site.paste(retry);
    await untilEnded(site, 'checkout', 'A-1');
    await site.paste(retry, { mayFail: true });
    await site.paste(retryAll);
    await untilEnded(site, 'checkout', 'failed');
    await site.paste(retryAll);

    await letOrdersPass(site, shop);
    await expectAtEnd(site, 'checkout', {
      'A-1': REFUNDED,
      failed: REFUNDED,
      retrying: REFUNDED,
      held: SHIPPED,
      'by-hand': [...PAID, 'manual-refund', 'refund', 'release'],
    });
    section.requireWarning('A retry would refund it again', retry);
    assert.deepEqual([countKeys(site, 'refund', 'A-1'), countKeys(site, 'ship', 'held')], [1, 1]);

    const [refused] = await site.paste(retry, { names: { 'A-1': 'paused' }, mayFail: true });
    assert.match(refused!.output, /Left out paused.*paused/);
    await site.expectEffects({ paused: PAID });
    await site.run('pulsework workflows unpause checkout paused');
    await site.paste(retry, { names: { 'A-1': 'paused' } });
    await expectAtEnd(site, 'checkout', { paused: REFUNDED });
  },
};
