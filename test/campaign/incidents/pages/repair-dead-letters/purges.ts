// The drills that delete dead letters.
import assert from 'node:assert/strict';
import { BILLING, keepCharging, letterOf, sendOrders, untilBillingLetters } from '../../billing-orders.js';
import type { Drill } from '../../drill.js';
import { each, numbered } from '../../numbered.js';
import type { Site } from '../../site.js';

const REDRIVE_UNDECODABLE = 'RELEASE=both-forms pulsework dead-letters redrive --cause undecodable --yes';

async function sendUndecodable(site: Site, ids: readonly string[]): Promise<void> {
  for (const orderId of ids) await site.publish('orders', { orderId, cents: '100' }, { key: orderId });
}

const purgeAndImport: Drill = {
  title: 'only exported letters are purged, and an import after their redrive repeats them',
  sections: ['Purge and restore dead letters'],
  service: BILLING,
  async run(site) {
    const section = site.section('Purge and restore dead letters');
    await site.addSamplesOf('troubleshooting');
    await site.startWorker();
    keepCharging(site);
    const exported = numbered('exported', 3);
    await sendUndecodable(site, exported);
    await sendOrders(site, ['valid-1']);
    await untilBillingLetters(site, 4);
    const variables = { UNTIL: new Date().toISOString() };
    await sendUndecodable(site, ['late-1']);
    await untilBillingLetters(site, 5);

    await site.paste(section.block(0), { variables });
    await untilBillingLetters(site, 2);
    // The export fails from now on, because its file exists.
    await site.paste(section.block(0), { variables, mayFail: true });
    await site.paste(section.block(0), { variables: { UNTIL: new Date().toISOString() }, mayFail: true });

    await site.pasteTwice(section.block(1));
    await site.run(REDRIVE_UNDECODABLE);
    await site.expectEffects({ ...each([...exported, 'late-1'], ['charge']), 'valid-1': [] });
    await untilBillingLetters(site, 1);

    await site.paste(section.block(1));
    await site.run(REDRIVE_UNDECODABLE);
    await site.expectEffects({ ...each(exported, ['charge', 'charge']), 'late-1': ['charge'] });
    section.requireWarning('restores those that were redriven after the export', section.block(1));
  },
};

const secret: Drill = {
  title: 'letters with a secret are redriven or purged, and all other letters stay',
  sections: ['Remove a secret from dead letters'],
  service: BILLING,
  async run(site) {
    const section = site.section('Remove a secret from dead letters');
    await site.startWorker();
    keepCharging(site);
    await sendOrders(site, ['leaking-redriven', 'leaking-purged', 'valid-1']);
    await untilBillingLetters(site, 3);
    const { fingerprint, reason } = await letterOf(site, 'leaking-purged');
    assert.match(reason!, /Bearer secret/);
    const variables = { FINGERPRINT: fingerprint, UNTIL: new Date().toISOString() };

    await site.deploy('redact');
    await sendOrders(site, ['leaking-late']);
    await untilBillingLetters(site, 4);
    // It fails again, which replaces its letter.
    await site.run('pulsework dead-letters redrive --key leaking-redriven --yes', { mayFail: true });
    await site.pasteTwice(section.block(0), { variables });
    assert.doesNotMatch(await site.run('pulsework dead-letters export'), /Bearer secret/);

    await site.run('RELEASE=fixed pulsework dead-letters redrive --all --yes');
    await untilBillingLetters(site, 0);
    await site.expectEffects({
      ...each(['leaking-redriven', 'leaking-late', 'valid-1'], ['charge']),
      'leaking-purged': [],
    });
    section.requireWarning('A purged message is never processed', section.block(0));
  },
};

export const PURGES: readonly Drill[] = [purgeAndImport, secret];
