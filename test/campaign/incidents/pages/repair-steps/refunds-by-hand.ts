// The drills for an order that support has refunded, and that must be neither refunded again nor shipped.
import assert from 'node:assert/strict';
import {
  CHECKOUT,
  denyShipment,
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
import type { Order } from '../../services/checkout-order.js';
import { expectAtEnd, untilEnded, untilTried } from '../../workflow-runs.js';

const HEADING = 'Skip a compensation that was done by hand';
const RELEASED = [...PAID, 'manual-refund', 'release'];

export const markedAsDone: Drill = {
  title: 'a stuck refund that is marked as done never runs, and a resume without the mark ships or refunds',
  sections: [HEADING],
  service: CHECKOUT,
  async run(site) {
    const section = site.section(HEADING);
    const pause = section.block(0);
    const markDone = section.block(1);
    const unpause = section.block(2);
    const shop = await openShop(site);
    const repairBank = site.ledger.disturb('refund', 'fails');
    const repairCourier = await failShipments(site, [{ id: 'A-1' }, { id: 'held', shipment: 'held' }, { id: 'other' }]);
    await untilAll(site, ['A-1', 'held', 'other'], 'stuck');

    await site.pasteTwice(pause);
    await refundByHand(site, 'A-1');
    await refundByHand(site, 'held');
    repairBank();
    repairCourier();
    await site.paste(markDone);
    const [, repeated] = await site.paste(markDone, { mayFail: true });
    const [, held] = await site.paste(markDone, { names: { 'A-1': 'held' }, mayFail: true });
    assert.deepEqual([repeated!.code, held!.code], [1, 1]);
    await site.paste(unpause);
    await untilEnded(site, 'checkout', 'A-1');
    await site.paste(unpause, { mayFail: true });
    await letOrdersPass(site, shop);
    await expectAtEnd(site, 'checkout', { 'A-1': RELEASED });
    await site.expectEffects({ other: PAID });

    await site.paste(unpause, { names: { 'A-1': 'held' } });
    await site.run('pulsework workflows resume checkout held');
    await expectAtEnd(site, 'checkout', { held: [...PAID, 'manual-refund', 'ship'] });
    section.requireWarning('Continue the run only after the command has succeeded', unpause);

    if (section.says('give up on that run')) await shop.workflows.handle('checkout', 'A-1').cancel({ force: true });
    await site.run('pulsework workflows retry-all checkout --status failed --yes');
    await letOrdersPass(site, shop);
    await expectAtEnd(site, 'checkout', { 'A-1': RELEASED });
  },
};

/** The page's sample knows only the order `A-1`, so each state has a drill of its own. */
function earlyReturn(state: string, order: Omit<Order, 'id'>): Drill {
  return {
    title: `an order that was refunded by hand while it ${state} is only released`,
    sections: [HEADING],
    service: CHECKOUT,
    async run(site) {
      const section = site.section(HEADING);
      const shop = await openShop(site);
      const repairBank = site.ledger.disturb('refund', 'fails');
      const repairCourier = await failShipments(site, [
        { id: 'A-1', ...order },
        { id: 'late', shipment: 'retries' },
        { id: 'withdrawn', shipment: 'held' },
      ]);
      await untilAll(site, ['withdrawn'], 'stuck');
      if (order.shipment === 'held') await untilAll(site, ['A-1'], 'stuck');
      if (order.refund === 'retries') await untilTried(site, 'refund', 'A-1');

      await site.paste(section.block(0));
      await refundByHand(site, 'A-1');
      await site.stopWorkers();
      repairBank();
      repairCourier();
      await site.deploy('early-return');
      await site.pasteTwice(section.block(3), { mayFail: true });
      await shop.workflows.cancel('checkout', 'withdrawn');
      if (section.says('[mark that step as failed]')) {
        if (order.shipment !== undefined) await denyShipment(site, 'A-1');
        await denyShipment(site, 'withdrawn');
      }
      await expectAtEnd(site, 'checkout', { 'A-1': RELEASED, withdrawn: REFUNDED });

      await site.run('pulsework workflows retry-all checkout --status failed --yes');
      await letOrdersPass(site, shop);
      await expectAtEnd(site, 'checkout', { 'A-1': RELEASED, late: SHIPPED });
    },
  };
}

export const earlyReturns: readonly Drill[] = [
  earlyReturn('retried its shipment', { shipment: 'retries' }),
  earlyReturn('held its shipment', { shipment: 'held' }),
  earlyReturn('retried its refund', { refund: 'retries' }),
];
