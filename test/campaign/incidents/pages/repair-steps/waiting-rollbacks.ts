// The drills for rollbacks that wait at a failed shipment or at completed children.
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
import { countKeys, expectAtEnd } from '../../workflow-runs.js';

const UNKNOWN_EFFECT = 'Decide about a step whose effect is unknown';
const COMPLETED_CHILD = 'Settle a child that left work';

export const unknownShipments: Drill = {
  title:
    'orders whose shipment is unknown ship with their key or are refunded once, although commands are pasted twice',
  sections: [UNKNOWN_EFFECT],
  service: CHECKOUT,
  async run(site) {
    const section = site.section(UNKNOWN_EFFECT);
    const shop = await openShop(site);
    const variables = { SINCE: new Date().toISOString(), UNTIL: '' };
    const repairCourier = await failShipments(site, [
      { id: 'A-1', shipment: 'unknown' },
      { id: 'single', shipment: 'unknown' },
      { id: 'bulk', shipment: 'unknown' },
      { id: 'held', shipment: 'held' },
    ]);
    await untilAll(site, ['A-1', 'single', 'bulk', 'held'], 'stuck');
    variables.UNTIL = new Date().toISOString();
    repairCourier();

    await site.paste(section.block(0));
    await expectAtEnd(site, 'checkout', { 'A-1': SHIPPED });
    await site.paste(section.block(0), { mayFail: true });
    assert.equal(countKeys(site, 'ship', 'A-1'), 1);

    await site.paste(section.block(1), { names: { 'A-1': 'single' } });
    const [, repeated] = await site.paste(section.block(1), { names: { 'A-1': 'single' }, mayFail: true });
    assert.equal(repeated!.code, 1);
    await site.expectEffects({ bulk: PAID, held: PAID });

    await site.pasteTwice(section.block(2), { variables });
    await letOrdersPass(site, shop);
    await expectAtEnd(site, 'checkout', { 'A-1': SHIPPED, single: REFUNDED, bulk: REFUNDED, held: REFUNDED });
  },
};

export const completedChildren: Drill = {
  title: 'a rollback passes its completed children after one command, or after a deploy that undoes them',
  sections: [COMPLETED_CHILD],
  service: CHECKOUT,
  async run(site) {
    const markDone = site.section(COMPLETED_CHILD).block(0);
    const shop = await openShop(site);
    await failShipments(site, [
      { id: 'A-1', boxes: 2 },
      { id: 'deployed', boxes: 2 },
    ]);
    await untilAll(site, ['A-1', 'deployed'], 'stuck');
    const packed = [...PAID, 'pack', 'pack'];

    await site.paste(markDone);
    await expectAtEnd(site, 'checkout', { 'A-1': [...packed, 'refund', 'release'] });
    const [, repeated] = await site.paste(markDone, { mayFail: true });
    assert.equal(repeated!.code, 1);

    await site.deploy('undoes-children');
    await shop.workflows.resume('checkout', 'deployed');
    await expectAtEnd(site, 'checkout', { deployed: [...packed, 'unpack', 'unpack', 'refund', 'release'] });
  },
};
