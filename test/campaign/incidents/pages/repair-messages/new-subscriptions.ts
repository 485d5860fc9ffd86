// The drills in which a deploy creates a subscription that reads the retained messages.
import assert from 'node:assert/strict';
import { untilNoBacklog } from '../../backlogs.js';
import type { Drill } from '../../drill.js';
import { each, numbered } from '../../numbered.js';
import type { Site } from '../../site.js';

const HEADING = 'Old messages run again after a deploy';
const service = new URL('../../services/renamed-billing.ts', import.meta.url);
const OLD_ORDERS = numbered('old', 3);

function keepCharging(site: Site) {
  return site.keepBusy({ send: (id) => site.publishIds('orders', [id]), effects: ['charge'] });
}

async function chargeOldOrders(site: Site): Promise<void> {
  await site.deploy('billing');
  await site.publishIds('orders', OLD_ORDERS);
  await site.expectEffects(each(OLD_ORDERS, ['charge']));
  await site.stopWorkers();
}

/** Deploys a subscription, and pauses it while it charges the first of the old orders. */
async function pauseWhileReading(site: Site, subscription: string): Promise<void> {
  const earlierAttempts = site.ledger.attemptsOf('charge', 'old-1');
  const endHang = site.ledger.disturb('charge', 'hangs', ['old-1']);
  await site.deploy(subscription);
  await site.until('a charge of an old order', () => site.ledger.attemptsOf('charge', 'old-1') > earlierAttempts);
  await site.pasteTwice(site.section(HEADING).block(0));
  endHang();
}

async function deleteSubscription(site: Site, name: string): Promise<void> {
  const { commandBlocks } = site.section('A backlog quota is exceeded', 'pulsar-incidents');
  const block = commandBlocks.find(({ code }) => code.includes('unsubscribe'));
  assert(block, 'the linked section does not delete a subscription');
  await site.paste(block, { names: { 'old-billing': name } });
}

const stillReading: Drill = {
  title: 'a return to the old name spares the old messages that the renamed subscription has not reached',
  sections: [HEADING],
  service,
  async run(site) {
    await chargeOldOrders(site);
    const healthy = keepCharging(site);
    await pauseWhileReading(site, 'renamed');

    await site.deploy('billing');
    await deleteSubscription(site, 'renamed');
    await healthy.audit();
    await untilNoBacklog(site, 'orders', 'billing');
    await site.expectEffects({ ...each(OLD_ORDERS, ['charge']), 'old-1': ['charge', 'charge'] });
  },
};

const pausedUnderBothNames: Drill = {
  title: 'a handler is paused and resumed after each rename, although its other subscription is still paused',
  sections: [HEADING],
  service,
  async run(site) {
    const section = site.section(HEADING);
    await chargeOldOrders(site);
    const healthy = keepCharging(site);
    await site.run('pulsework pause Billing.charge --reason "before the rename"');
    await pauseWhileReading(site, 'renamed');

    await site.deploy('billing');
    await site.run('pulsework resume Billing.charge');
    await deleteSubscription(site, 'renamed');
    const forgetPause = section.block(2);
    await site.paste(forgetPause, { names: { 'other-name': 'renamed' } });
    await site.paste(forgetPause, { names: { 'other-name': 'renamed' }, mayFail: true });

    await site.run('pulsework status --strict');
    await healthy.audit();
    await untilNoBacklog(site, 'orders', 'billing');
    await site.expectEffects({ ...each(OLD_ORDERS, ['charge']), 'old-1': ['charge', 'charge'] });
  },
};

const caughtUp: Drill = {
  title: 'a renamed subscription that has caught up is kept, so the messages since the deploy run once',
  sections: [HEADING],
  service,
  async run(site) {
    const section = site.section(HEADING);
    await chargeOldOrders(site);
    const healthy = keepCharging(site);
    await site.deploy('renamed');
    await site.expectEffects({ 'healthy-1': ['charge'] });

    await site.pasteTwice(section.block(0));
    if (section.says('keep it and resume the handler')) {
      await site.run('pulsework resume Billing.charge');
      await deleteSubscription(site, 'billing');
    } else {
      await site.deploy('billing');
    }
    await healthy.audit();
    await site.expectEffects(each(OLD_ORDERS, ['charge', 'charge']));
  },
};

const newHandler: Drill = {
  title: 'a new handler skips the past, and a replay runs the messages between its two deploys',
  sections: [HEADING],
  service,
  async run(site) {
    const section = site.section(HEADING);
    const now = () => new Date().toISOString();
    await site.publishIds('orders', OLD_ORDERS);
    const firstStart = now();
    await site.publishIds('orders', ['during-first']);
    await pauseWhileReading(site, 'billing');
    const firstEnd = now();
    await site.publishIds('orders', ['between']);

    const secondStart = now();
    await site.publishIds('orders', ['before-subscribing']);
    await site.deploy('billing-latest');
    await site.publishIds('orders', ['after-subscribing']);
    await site.expectEffects({ 'after-subscribing': ['charge'] });
    const secondEnd = now();
    keepCharging(site);

    // A deploy takes minutes, so "its time" can be either end.
    const variables = section.says('the start of the first deploy, and `UNTIL` to the end of the second')
      ? { SINCE: firstStart, UNTIL: secondEnd }
      : { SINCE: firstEnd, UNTIL: secondStart };
    const missed = ['during-first', 'between', 'before-subscribing'];
    const replay = section.commandBlocks[1];
    if (replay !== undefined) await site.paste(replay, { variables });
    await site.expectEffects({
      ...each(OLD_ORDERS, []),
      ...each(['old-1', ...missed], ['charge']),
      'after-subscribing': ['charge', 'charge'],
      'receipt-between': ['mail'],
    });
    section.requireWarning('repeats the messages of that time that have already run', replay);

    await site.paste(section.block(1), { variables });
    await deleteSubscription(site, 'billing');
    await site.expectEffects(each(missed, ['charge', 'charge']));
    section.requireWarning('each time that you run it', replay);
  },
};

export const NEW_SUBSCRIPTIONS: readonly Drill[] = [stillReading, pausedUnderBothNames, caughtUp, newHandler];
