// The drills that get a subscription or a message moving again.
import assert from 'node:assert/strict';
import { untilNoBacklog } from '../../backlogs.js';
import type { Drill } from '../../drill.js';
import { each, numbered } from '../../numbered.js';
import type { Site } from '../../site.js';

const service = new URL('../../services/stalling-billing.ts', import.meta.url);

function keepCharging(site: Site) {
  return site.keepBusy({ send: (id) => site.publishIds('orders', [id]), effects: ['charge'] });
}

// The broker's bug is a race, so this drill shows only what its remedy does to the messages.
const unload: Drill = {
  title: 'an unload loses nothing, and repeats a running message only in a handler without idempotent',
  sections: ['4. If the worker is idle, ask the broker', 'Stalled subscriptions in Pulsar 4.0.7'],
  service,
  async run(site) {
    const section = site.section('Stalled subscriptions in Pulsar 4.0.7');
    await Promise.all([site.startWorker(), site.startWorker()]);
    const healthy = keepCharging(site);
    const orders = numbered('running', 6);
    const receipts = orders.map((id) => `receipt-${id}`);
    const endCharges = site.ledger.disturb('charge', 'hangs', orders);
    const endMails = site.ledger.disturb('mail', 'hangs', receipts);
    const mailAttempts = () => receipts.map((id) => site.ledger.attemptsOf('mail', id));
    await site.publishIds('orders', orders);
    await site.until('the running charges', () => orders.every((id) => site.ledger.attemptsOf('charge', id) === 1));
    await site.until('the running mails', () => mailAttempts().every((attempts) => attempts === 1));
    const [stats] = await site.paste(site.section('4. If the worker is idle, ask the broker').block(0));
    assert.match(stats!.output, /"billing".*"blockedSubscriptionOnUnackedMsgs" : false/s);

    await site.paste(section.block(0));
    // A message runs again only if the broker redelivers it to the other worker.
    await site.until('a repeated mail', async () => {
      await site.paste(section.block(0));
      return mailAttempts().some((attempts) => attempts > 1);
    });
    endCharges();
    endMails();
    await healthy.audit();
    await untilNoBacklog(site, 'orders', 'billing');
    await untilNoBacklog(site, 'orders', 'receipts');
    await site.expectEffects(each(orders, ['charge']));
    const fewestMails = Math.min(...receipts.map((id) => site.ledger.effectsOf(id).length));
    assert(fewestMails > 0, 'a mail was lost');
    section.requireWarning('can repeat work', section.block(0));
  },
};

const endlessDeferrals: Drill = {
  title: 'a message that is deferred without end becomes a dead letter, and runs once after the fix',
  sections: ['A failing message is never dead-lettered'],
  service,
  async run(site) {
    const section = site.section('A failing message is never dead-lettered');
    await site.startWorker();
    keepCharging(site);
    await site.publishIds('orders', ['unknown-1']);
    await site.until('more runs than attempts', () => site.ledger.attemptsOf('look-up', 'customer-unknown-1') > 3);
    assert.deepEqual(await site.json('pulsework dead-letters list --json'), []);

    if (section.says('deploy a handler that returns `poison()`')) await site.deploy('poison');
    await site.untilLetters('orders', 'billing', 1);
    await site.expectEffects({ 'unknown-1': [] });
    await site.run('RELEASE=fixed pulsework dead-letters redrive --handler Billing.charge --yes');
    await site.expectEffects({ 'unknown-1': ['charge'] });
  },
};

export const STALLS: readonly Drill[] = [unload, endlessDeferrals];
