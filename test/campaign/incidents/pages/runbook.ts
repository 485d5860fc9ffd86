// The drills of docs/guides/incidents/runbook.md.
import assert from 'node:assert/strict';
import { TOKEN_SETTINGS, tokenOf } from '../../../support/servers/real-pulsar/cluster/token-settings.js';
import type { Drill, PageDrills } from '../drill.js';

const workerRole: Drill = {
  title: "a worker's role finds, redrives and replays, and rehearses after the grant",
  sections: ['Prepare before you go on call'],
  service: new URL('../services/order-billing.ts', import.meta.url),
  owns: ['broker'],
  brokerSettings: TOKEN_SETTINGS,
  async run(site) {
    await site.run('pulsework provision --role billing');
    // `pulsar-admin` sends no token, which makes it an administrator on this broker.
    site.env['PULSAR_TOKEN'] = tokenOf('billing');
    await site.startWorker();
    site.keepBusy({ send: (id) => site.publish('orders', id), effects: ['charge'] });
    await site.publishIds('documents', ['valid-1']);
    await site.untilLetters('documents', 'index', 1);
    await site.deploy('fixed');

    assert.match(await site.run('pulsework find valid-1'), /dead-lettered/);
    await site.run('pulsework dead-letters redrive --handler index --yes');
    await site.expectEffects({ 'valid-1': ['index'] });
    await site.run('pulsework replay --handler index --since 1h --yes');
    await site.expectEffects({ 'valid-1': ['index', 'index'] });

    assert.match(await site.run('pulsework rehearse 2>&1', { mayFail: true }), /grant-permission/);
    await site.pasteTwice(site.section('Prepare before you go on call').block(0));
    assert.doesNotMatch(await site.run('pulsework rehearse 2>&1'), /grant-permission/);
  },
};

export const runbook: PageDrills = {
  drills: [workerRole],
};
