// Drills for the releases that may be rolled back.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { untilNoBacklog } from '../../backlogs.js';
import type { Drill } from '../../drill.js';
import { each, numbered } from '../../numbered.js';
import type { Site } from '../../site.js';

const service = new URL('../../services/rolled-back-runs.ts', import.meta.url);
const CHARGED = ['reserve', 'charge'];

function keepOrdering(site: Site) {
  return site.keepBusy({ send: (id) => site.publish('orders', id), effects: CHARGED });
}

export const badCode: Drill = {
  title: 'after a pause and a rollback, waiting, dead-lettered, stuck and failed work is charged once',
  sections: ['Roll back a deploy'],
  service,
  async run(site) {
    const section = site.section('Roll back a deploy');
    await site.deploy('bad-code');
    keepOrdering(site);
    site.keepBusy({ name: 'healthy-bill', send: (id) => site.publish('bills', id), effects: ['charge'] });
    await site.publish('bills', 'gift-bill');
    await site.publishIds('orders', ['gift-failed', 'gift-held']);
    await site.untilLetters('bills', 'billing', 1);
    await site.untilStatus('checkout', 'gift-failed', 'failed');
    await site.untilStatus('checkout', 'gift-held', 'stuck');

    await site.pasteTwice(section.block(0));
    await site.publish('bills', 'gift-bill-waiting');
    await site.publish('orders', 'gift-waiting');
    await site.run('RELEASE=previous pulsework rehearse');
    if (!section.says('When all workers have that code, resume')) {
      await site.paste(section.block(1));
      await site.untilStatus('checkout', 'gift-waiting', 'failed');
    }
    await site.deploy('previous');
    await site.untilStatus('checkout', 'gift-waiting', 'running');
    await site.expectEffects(each(['gift-bill-waiting', 'gift-waiting'], []));

    await site.pasteTwice(section.block(1));
    await site.expectEffects({ 'gift-bill-waiting': ['charge'], 'gift-waiting': CHARGED });
    await site.run('pulsework dead-letters redrive --handler Billing.charge --yes');
    await site.run('pulsework workflows resume-all checkout --status stuck --yes');
    const retryAll = 'pulsework workflows retry-all checkout --status failed --yes';
    assert.match(await site.run(`${retryAll} 2>&1`, { mayFail: true }), /"charge" may have had its effect/);
    await site.run(`${retryAll} --keep-finished`);
    await site.auditHealthyWork();
    await site.expectEffects({
      ...each(['gift-bill', 'gift-bill-waiting'], ['charge']),
      ...each(['gift-waiting', 'gift-held'], CHARGED),
      'gift-failed': ['reserve', 'release', ...CHARGED],
    });
  },
};

export const missingVersion: Drill = {
  title: 'runs of a missing version keep their signals and finish on its return, unless they were terminated',
  sections: ['Continue the runs that wait for a version'],
  service,
  async run(site) {
    const waiting = ['waiting-signalled', 'waiting-idle', 'waiting-terminated'];
    const label = (id: string) => site.run(`pulsework workflows signal ship-order ${id} labelled`);
    await site.deploy('courier');
    await site.publishIds('parcels', waiting);
    await site.expectEffects(each(waiting, ['pack']));
    await site.deploy('previous');
    site.keepBusy({ send: (id) => site.publish('parcels', id), effects: ['pack', 'post'] });

    await label('waiting-signalled');
    await label('waiting-terminated');
    assert.match(await site.run('pulsework rehearse', { mayFail: true }), /version 2 is gone.* 3 runs/);
    if (site.section('Continue the runs that wait for a version').says(/terminate it.* before this deploy/)) {
      await site.run('pulsework workflows cancel ship-order waiting-terminated --terminate --yes');
    }
    await site.expectEffects(each(waiting, ['pack']));

    await site.deploy('post-again');
    await label('waiting-idle');
    await site.publish('parcels', 'new-1');
    const released = {
      ...each(['waiting-signalled', 'waiting-idle'], ['pack', 'courier']),
      'waiting-terminated': ['pack'],
      'new-1': ['pack', 'post'],
    };
    await site.expectEffects(released);
    await site.auditHealthyWork();
    await site.expectEffects(released);
  },
};

export const scheduleInput: Drill = {
  title: 'a schedule with a newer input ticks once it is set again, and its waiting ticks run with their version',
  sections: ['Roll back a deploy'],
  service,
  async run(site) {
    const section = site.section('Roll back a deploy');
    const setSchedule = (input: string) =>
      site.run(`pulsework schedules set digest eu --cron '*/2 * * * * *' --catch-up all --input '${input}'`);
    const sentTicks = () => site.ledger.effects.filter(({ action }) => action === 'send').map(({ id }) => Number(id));
    const untilTickAfter = (timeMs: number) => site.until('a tick', () => sentTicks().some((tick) => tick > timeMs));
    await site.deploy('regions');
    keepOrdering(site);
    await setSchedule('{"region":"eu"}');
    await untilTickAfter(0);

    await site.deploy('previous');
    const rollbackMs = Date.now();
    await site.until('two more ticks', () => Date.now() > rollbackMs + 5_000);
    await site.expectEffects({ [Math.ceil(rollbackMs / 2_000) * 2_000]: [] });
    await setSchedule('"eu"');
    await setSchedule('"eu"');
    await untilTickAfter(Date.now());
    if (section.says('[continue the ticks]')) await site.deploy('regions');

    const ticks: string[] = [];
    for (let tick = Math.min(...sentTicks()); tick <= Math.max(...sentTicks()); tick += 2_000) ticks.push(String(tick));
    await site.expectEffects(each(ticks, ['send']));
  },
};

export const newTriggers: Drill = {
  title: 'on the return of a version, kept and dead-lettered payments win over their expired waits',
  sections: ['Return to a version with new triggers'],
  service,
  async run(site) {
    const section = site.section('Return to a version with new triggers');
    const pay = (orderId: string, receipt = '') => site.publish('payments', { orderId, receipt }, { key: orderId });
    const kept = numbered('prepaid', 12);
    const deadLettered = numbered('prepaid-late', 2);
    await site.deploy('prepaid');
    await site.publishIds('orders', [...kept, ...deadLettered]);
    await site.expectEffects(each([...kept, ...deadLettered], ['reserve']));
    await site.deploy('previous');
    keepOrdering(site);

    // These payments exceed the 32 MiB, a limit that applies once they have waited for a minute.
    for (const id of kept) await pay(id, randomBytes(1.5 * 2 ** 20).toString('hex'));
    await untilNoBacklog(site, 'payments', 'pulsework-workflow-checkout');
    const overdueMs = Date.now() + 61_000;
    await site.until('overdue payments', () => Date.now() > overdueMs);
    for (const id of deadLettered) await pay(id);
    await site.untilLetters('payments', 'pulsework-workflow-checkout', deadLettered.length);

    if (section.says('Pause the workflow type, and then deploy')) await site.pasteTwice(section.block(0));
    await site.deploy('prepaid');
    await site.pasteTwice(section.block(1));
    await untilNoBacklog(site, 'payments', 'pulsework-workflow-checkout');
    await site.pasteTwice(section.block(2));
    await site.expectEffects(each([...kept, ...deadLettered], CHARGED));
  },
};
