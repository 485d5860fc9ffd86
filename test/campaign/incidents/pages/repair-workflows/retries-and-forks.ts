// The drills for a retry or a fork of one run.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { WorkflowClient } from 'pulsework/workflow';
import type { Drill } from '../../drill.js';
import type { Site } from '../../site.js';
import { connectClient, countKeys, expectAtEnd, untilTried } from '../../workflow-runs.js';

type Samples = Record<'retryOrder' | 'shipAgain', (workflows: WorkflowClient, orderId: string) => Promise<unknown>>;

const service = new URL('../../services/retried-shipping.ts', import.meta.url);
const HEADING = 'Retry or fork a workflow';
const SHIPPED = ['quote', 'charge', 'ship'];
const REFUNDED = ['quote', 'charge', 'refund'];

async function startShipping(site: Site): Promise<WorkflowClient> {
  await site.startWorker();
  const workflows = await connectClient(site, ['shipping', 'routing', 'scoped', 'parent']);
  site.keepBusy({ send: (id) => workflows.start('shipping', { id, input: id }), effects: SHIPPED });
  return workflows;
}

export const retriedAndForked: Drill = {
  title:
    'a retry and a fork repeat the steps that the table names, and a retry of a run that failed again charges again',
  sections: [HEADING],
  service,
  async run(site) {
    const section = site.section(HEADING);
    const retry = section.block(0);
    const samples = (await import(pathToFileURL(join(site.folder, 'retry-order.mjs')).href)) as Samples;
    const workflows = await startShipping(site);
    const failing = ['A-1', 'from-code', 'from-quote'];
    const repairCourier = site.ledger.disturb('ship', 'fails', failing);
    const endHang = site.ledger.disturb('ship', 'hangs', ['running']);
    for (const id of [...failing, 'running', 'lost']) await workflows.start('shipping', { id, input: id });
    for (const id of failing) await site.untilStatus('shipping', id, 'failed');

    await site.paste(retry, { answer: 'n', mayFail: true });
    await expectAtEnd(site, 'shipping', { 'A-1': REFUNDED });
    await site.paste(retry);
    await site.expectEffects({ 'A-1': [...REFUNDED, 'charge', 'refund'] });
    await site.untilStatus('shipping', 'A-1', 'failed');
    section.requireWarning('If the run has ended again, a second command restarts it again', retry);

    repairCourier();
    await site.paste(retry);
    await site.paste(retry, { mayFail: true });
    await site.paste(retry, { names: { 'A-1': 'running' }, mayFail: true });
    endHang();
    await site.paste(retry, { names: { 'A-1': 'from-quote --from quote' } });
    await samples.retryOrder(workflows, 'from-code');
    await Promise.allSettled([samples.retryOrder(workflows, 'from-code')]);
    await samples.shipAgain(workflows, 'lost');
    await site.untilStatus('shipping', 'lost-replacement', 'completed');
    await Promise.allSettled([samples.shipAgain(workflows, 'lost')]);

    await site.untilStatus('shipping', 'from-code', 'completed');
    await site.untilStatus('shipping', 'lost-replacement', 'completed');
    await expectAtEnd(site, 'shipping', {
      'A-1': [...REFUNDED, 'charge', 'refund', 'charge', 'ship'],
      'from-code': [...REFUNDED, 'charge', 'ship'],
      'from-quote': [...REFUNDED, ...SHIPPED],
      running: SHIPPED,
      lost: [...SHIPPED, 'ship'],
    });
    assert.deepEqual([countKeys(site, 'charge', 'from-code'), countKeys(site, 'ship', 'from-code')], [2, 2]);
  },
};

export const restartedRuns: Drill = {
  title: 'a retry that took another path and a parent are terminated and retried',
  sections: [HEADING],
  service,
  async run(site) {
    const section = site.section(HEADING);
    const retry = section.block(0);
    const terminate = site.section('A cancelled workflow does not end').block(0);
    const workflows = await startShipping(site);

    const repairCourier = site.ledger.disturb('ship', 'fails', ['rerouted']);
    await workflows.start('routing', { id: 'rerouted', input: 'rerouted' });
    await site.untilStatus('routing', 'rerouted', 'failed');
    repairCourier();
    const rerouted = { names: { 'shipping A-1': 'routing rerouted' } };
    for (const { output } of await site.paste(retry, { ...rerouted, mayFail: true })) {
      assert.match(output, /step "label" has finished.*--keep-finished/);
    }
    await site.paste(section.block(1), rerouted);
    await site.untilStatus('routing', 'rerouted', 'blocked');
    await site.paste(section.block(1), { ...rerouted, mayFail: true });
    await site.paste(terminate, { names: { 'checkout A-1': 'routing rerouted' } });
    await site.paste(section.block(2), { names: { ...rerouted.names, pack: 'book-air' } });
    const firstRun = ['charge', 'book-road', 'label', 'label', 'refund'];
    await expectAtEnd(site, 'routing', {
      rerouted: [...firstRun, 'charge', 'book-air', 'book-air', 'label', 'label', 'ship'],
    });

    const endHang = site.ledger.disturb('ship', 'hangs', ['family']);
    await workflows.start('parent', { id: 'family', input: 'family' });
    await untilTried(site, 'ship', 'family');
    await workflows.terminate('parent', 'family', { children: section.says('`{ children: true }`') });
    await site.untilStatus('parent', 'family', 'terminated');
    endHang();
    await site.paste(retry, { names: { 'shipping A-1': 'parent family' } });
    await expectAtEnd(site, 'parent', { family: [...SHIPPED, 'ship', 'mail'] });
    assert.equal(countKeys(site, 'ship', 'family'), 1);
    section.requireWarning('A step that may have had its effect keeps its idempotency key', retry);
  },
};

export const refundedInScope: Drill = {
  title: 'an order that a scope has refunded blocks its retry, and is charged again before it ships',
  sections: [HEADING],
  service,
  async run(site) {
    const section = site.section(HEADING);
    const workflows = await startShipping(site);
    const failed = [...REFUNDED, 'apologize'];
    await workflows.start('scoped', { id: 'refunded', input: 'refunded' });
    await expectAtEnd(site, 'scoped', { refunded: failed });
    await site.deploy('fixed');
    const names = { 'shipping A-1': 'scoped refunded', pack: 'charge' };

    const [dryRun] = await site.paste(section.block(0), { names, mayFail: true });
    assert.match(dryRun!.output, /from.*charge/);
    await site.untilStatus('scoped', 'refunded', 'blocked');
    const terminate = site.section('A cancelled workflow does not end').block(0);
    await site.paste(terminate, { names: { 'checkout A-1': 'scoped refunded' } });
    await expectAtEnd(site, 'scoped', { refunded: failed });
    await site.paste(section.block(2), { names });

    await expectAtEnd(site, 'scoped', { refunded: [...failed, 'charge', 'ship'] });
  },
};
