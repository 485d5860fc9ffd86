// The drills in which a producer has changed its payload.
import assert from 'node:assert/strict';
import { untilNoBacklog } from '../../backlogs.js';
import { BILLING, keepCharging, untilBillingLetters } from '../../billing-orders.js';
import type { Drill } from '../../drill.js';
import { each, numbered } from '../../numbered.js';
import type { Site } from '../../site.js';

const HEADING = 'A message cannot be read';

async function sendRenamed(site: Site, ids: readonly string[]): Promise<void> {
  for (const orderId of ids) await site.publish('orders', { orderId, cents: '250' }, { key: orderId });
}

function changedPayload(route: 'retry-topic' | 'handler'): Drill {
  return {
    title: `the sample's validator charges the letters and the waiting messages once, by the ${route} route`,
    sections: [HEADING],
    service: BILLING,
    async run(site) {
      const section = site.section(HEADING);
      await site.deploy(route);
      const healthy = keepCharging(site);
      const rejected = numbered('rejected', 3);
      await sendRenamed(site, rejected);
      await untilBillingLetters(site, 3);

      await site.pasteTwice(section.block(0));
      await sendRenamed(site, ['waiting-1']);
      // A paste before the deploy also resumes the handler, which dead-letters the waiting message.
      await site.paste(section.block(1), { mayFail: true });
      await untilBillingLetters(site, 4);

      await site.paste(section.block(0));
      await sendRenamed(site, ['waiting-2']);
      await site.deploy(`${route} both-forms`);
      await site.pasteTwice(section.block(1));
      await healthy.audit();
      await untilBillingLetters(site, 0);
      if (route === 'retry-topic') await untilNoBacklog(site, 'orders-billing-RETRY', 'billing');
      await site.expectEffects(each([...rejected, 'waiting-1', 'waiting-2'], ['charge']));
      assert.equal(site.ledger.effects.find(({ id }) => id === 'rejected-1')!.detail, '250');
    },
  };
}

export const UNDECODABLE_MESSAGES: readonly Drill[] = [changedPayload('handler'), changedPayload('retry-topic')];
