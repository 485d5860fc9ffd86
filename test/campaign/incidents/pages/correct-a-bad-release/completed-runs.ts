// Drills that correct the work of completed runs with further runs.
import type { Drill } from '../../drill.js';
import { each } from '../../numbered.js';
import type { Site } from '../../site.js';
import { deployBadRelease, service } from './bad-release.js';

async function untilCompleted(site: Site, workflow: string, ids: readonly string[]): Promise<void> {
  for (const id of ids) await site.untilStatus(workflow, id, 'completed');
}

export const wrongCharges: Drill = {
  title: 'each wrong charge is corrected once, unless a repeated export brings back a refunded order',
  sections: ['Correct wrong charges'],
  service,
  async run(site) {
    const section = site.section('Correct wrong charges');
    const variables = { SINCE: await deployBadRelease(site, 'settle') };
    site.keepBusy({ send: (id) => site.publishIds('orders', [id]), effects: ['charge 1000', 'deliver'] });
    const allowDelivery = site.ledger.disturb('deliver', 'fails', ['high-running']);
    const completed = ['high-1', 'low-1', 'high-retrying', 'high-refunded'];
    await site.publishIds('orders', [...completed, 'high-running']);
    await untilCompleted(site, 'settle', completed);
    await site.deploy('fixed');

    const allowRefund = site.ledger.disturb('correct -900', 'fails', ['high-retrying']);
    await site.pasteTwice(section.block(0), { variables });
    if (section.says('for orders that were already refunded')) await site.run('sed -i /high-refunded/d paid.ndjson');
    await site.paste(section.block(1));
    await untilCompleted(site, 'correct-charge', ['high-1', 'low-1']);
    await site.until('a failed refund', () => site.ledger.attemptsOf('correct -900', 'high-retrying') > 0);
    await site.paste(section.block(1));
    allowRefund();
    await site.run('pulsework workflows run-retries correct-charge --yes');
    await site.untilStatus('correct-charge', 'high-retrying', 'completed');
    const overcharged = ['charge 1900', 'deliver', 'correct -900'];
    await site.expectEffects({
      ...each(['high-1', 'high-retrying'], overcharged),
      'high-refunded': ['charge 1900', 'deliver'],
      'high-running': ['charge 1900'],
    });

    // The operator exports again for the late run, and forgets to delete the line of the refunded order.
    allowDelivery();
    await site.untilStatus('settle', 'high-running', 'completed');
    await site.paste(section.block(0), { variables });
    await site.paste(section.block(1));
    await untilCompleted(site, 'correct-charge', ['high-running', 'high-refunded']);
    await site.expectEffects({
      ...each(['high-1', 'high-retrying', 'high-running', 'high-refunded'], overcharged),
      'low-1': ['charge 700', 'deliver', 'correct 300'],
    });
    section.requireWarning('Each export brings back the lines that you deleted', section.block(1));
  },
};

export const rerunStep: Drill = {
  title: 'each completed run is forked once, also during a pause, and later runs are not',
  sections: ['Rerun a step in completed workflows'],
  service,
  async run(site) {
    const block = site.section('Rerun a step in completed workflows').block(0);
    await deployBadRelease(site, 'ingest');
    const allowIndexing = site.ledger.disturb('index garbled', 'fails', ['doc-running']);
    await site.publishIds('documents', ['doc-1', 'doc-2', 'doc-running']);
    await untilCompleted(site, 'ingest', ['doc-1', 'doc-2']);
    await site.until('a failing step', () => site.ledger.attemptsOf('index garbled', 'doc-running') > 0);
    await site.deploy('fixed');
    const variables = { FIXED: new Date().toISOString() };
    site.keepBusy({ send: (id) => site.publish('documents', id), effects: ['download', 'index text'] });

    await site.run('pulsework workflows pause ingest');
    await site.pasteTwice(block, { variables });
    await site.run('pulsework workflows unpause ingest');
    const repaired = ['download', 'index garbled', 'index text'];
    await site.expectEffects({ ...each(['doc-1', 'doc-2'], repaired), 'doc-running': ['download'] });

    allowIndexing();
    await site.untilStatus('ingest', 'doc-running', 'completed');
    await site.paste(block, { variables });
    await site.expectEffects({ 'doc-running': repaired });
    await site.paste(block, { variables });
    await site.auditHealthyWork();
    await site.expectEffects(each(['doc-1', 'doc-2', 'doc-running'], repaired));
  },
};
