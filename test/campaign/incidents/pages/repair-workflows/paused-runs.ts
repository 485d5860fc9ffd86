// The drill for a workflow type that is paused during a fix.
import {
  CHECKOUT,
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
import { expectAtEnd } from '../../workflow-runs.js';

export const pausedType: Drill = {
  title: 'a paused type starts no step or refund through a deploy, and then continues each run once',
  sections: ['Pause workflows while you fix a bug'],
  service: CHECKOUT,
  async run(site) {
    const section = site.section('Pause workflows while you fix a bug');
    const names = { ingest: 'checkout' };
    const shop = await openShop(site);
    const { workflows } = shop;
    const retrying = ['retrying', 'cancelled', 'terminated', 'paused-alone'];
    const repairCourier = await failShipments(
      site,
      retrying.map((id) => ({ id, shipment: 'retries' })),
    );
    await site.paste(section.block(0), { names: { ingest: 'checkout paused-alone' } });

    await site.pasteTwice(section.block(0), { names });
    await untilPauseApplies(site, shop);
    repairCourier();
    await placeOrders(site, [{ id: 'new' }]);
    await workflows.cancel('checkout', 'cancelled');
    await workflows.terminate('checkout', 'terminated');
    await untilAll(site, ['terminated'], 'terminated');
    await site.deploy('fixed');
    await untilAll(site, ['new'], 'running');
    await site.expectEffects({ retrying: PAID, cancelled: PAID, new: [] });

    await site.pasteTwice(section.block(1), { names });
    await expectAtEnd(site, 'checkout', { retrying: SHIPPED, new: SHIPPED, cancelled: REFUNDED, terminated: PAID });
    await site.expectEffects({ 'paused-alone': PAID });
  },
};
