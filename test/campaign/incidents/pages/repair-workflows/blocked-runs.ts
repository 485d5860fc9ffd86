// The drills for runs that a bug or a deploy has blocked.
import assert from 'node:assert/strict';
import { CHECKOUT, openShop, PAID, placeOrders, SHIPPED, untilAll } from '../../checkout-orders.js';
import type { Drill } from '../../drill.js';
import { connectClient, expectAtEnd, untilTried } from '../../workflow-runs.js';

export const blockedByBug: Drill = {
  title: 'blocked runs ship once after the fix, and each earlier resume repeats a call outside a step',
  sections: ['Find out why a run is blocked'],
  service: CHECKOUT,
  async run(site) {
    const section = site.section('Find out why a run is blocked');
    const resumeAll = section.block(0);
    const { workflows } = await openShop(site);
    await placeOrders(site, [
      { id: 'buggy', bug: 'type-error' },
      { id: 'auditing', bug: 'call-outside-step' },
      { id: 'paused', bug: 'call-outside-step' },
    ]);
    await untilAll(site, ['buggy', 'auditing', 'paused'], 'blocked');
    await workflows.pause('checkout', 'paused');
    const pausedEffects = [...PAID, 'audit'];

    await site.paste(resumeAll, { mayFail: true });
    await site.expectEffects({ buggy: PAID, auditing: [...PAID, 'audit', 'audit'], paused: pausedEffects });
    section.requireWarning('each try repeats that call', resumeAll);
    await untilAll(site, ['buggy', 'auditing'], 'blocked');

    await site.deploy('fixed');
    await site.paste(resumeAll);
    // This exits with 1 if a run continues between the command's selection and its resume.
    await site.paste(resumeAll, { mayFail: true });
    await untilAll(site, ['buggy', 'auditing'], 'completed');
    await site.paste(resumeAll);
    await expectAtEnd(site, 'checkout', { buggy: SHIPPED, auditing: [...PAID, 'audit', 'audit', 'ship'] });
    await site.expectEffects({ paused: pausedEffects });
  },
};

export const blockedByDeploy: Drill = {
  title: 'the patch finishes the runs of both releases, and a rollback blocks the newer run',
  sections: ['Recover a blocked workflow'],
  service: new URL('../../services/changed-steps.ts', import.meta.url),
  async run(site) {
    const section = site.section('Recover a blocked workflow');
    await site.startWorker();
    const workflows = await connectClient(site, ['ship-order', 'invoice']);
    site.keepBusy({ send: (id) => workflows.start('invoice', { id, input: id }), effects: ['bill'] });
    const repairCourier = site.ledger.disturb('ship', 'fails');
    await workflows.start('ship-order', { id: 'older', input: 'older' });
    await untilTried(site, 'ship', 'older');

    await site.deploy('unpatched');
    await site.untilStatus('ship-order', 'older', 'blocked');
    await workflows.start('ship-order', { id: 'newer', input: 'newer' });
    await untilTried(site, 'ship', 'newer');

    await site.deploy('first');
    await site.untilStatus('ship-order', 'newer', 'blocked');
    section.requireWarning('Do not roll back instead');

    await site.stopWorkers();
    repairCourier();
    await site.deploy('patched');
    await workflows.start('ship-order', { id: 'latest', input: 'latest' });
    await site.expectEffects({ older: ['ship'], newer: ['check', 'ship'], latest: ['check', 'ship'] });
    await site.deploy('patched');
    await expectAtEnd(site, 'ship-order', { older: ['ship'], newer: ['check', 'ship'], latest: ['check', 'ship'] });
  },
};

export const givenUpWhileBlocked: Drill = {
  title: 'a blocked run that is cancelled is refunded once after the deploy, and a terminated run is not',
  sections: ['End a blocked workflow'],
  service: CHECKOUT,
  async run(site) {
    const section = site.section('End a blocked workflow');
    const cancel = section.block(0);
    await openShop(site);
    await placeOrders(site, [
      { id: 'A-1', bug: 'type-error', onCancel: 'cleans-up' },
      { id: 'repeated', bug: 'type-error', onCancel: 'cleans-up' },
      { id: 'terminated', bug: 'type-error' },
    ]);
    await untilAll(site, ['A-1', 'repeated', 'terminated'], 'blocked');

    const [[stored]] = await Promise.all([
      site.paste(cancel, { mayFail: true }),
      site.pasteTwice(cancel, { names: { 'A-1': 'repeated' }, mayFail: true }),
      site.paste(site.section('A cancelled workflow does not end').block(0), {
        names: { 'A-1': 'terminated' },
      }),
    ]);
    assert.equal(stored!.code, 1);
    await site.expectEffects({ 'A-1': PAID, repeated: PAID });

    await site.deploy('fixed');
    await expectAtEnd(site, 'checkout', {
      'A-1': [...PAID, 'lock', 'unlock', 'refund', 'release'],
      repeated: [...PAID, 'lock', 'unlock', 'refund', 'release'],
      terminated: PAID,
    });
    section.requireWarning('stores the cancellation although it exits with 1', cancel);
  },
};
