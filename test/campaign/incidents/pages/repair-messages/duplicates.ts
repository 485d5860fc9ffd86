// The drills that stop a handler from running its messages twice.
import assert from 'node:assert/strict';
import { untilNoBacklog } from '../../backlogs.js';
import type { Drill } from '../../drill.js';

const service = new URL('../../services/message-handlers.ts', import.meta.url);

const publishedTwice: Drill = {
  title: 'a pause holds duplicates back until an idempotent handler charges them once',
  sections: ['A message ran twice'],
  service,
  async run(site) {
    const section = site.section('A message ran twice');
    await site.startWorker();
    const healthy = site.keepBusy({ send: (id) => site.publishIds('orders', [id]), effects: ['charge'] });
    await site.publishIds('orders', ['A-1', 'A-1']);
    await site.expectEffects({ 'A-1': ['charge', 'charge'] });
    const [found] = await site.json<{ messages: unknown[] }>('pulsework find A-1 --since 2h --json');
    assert.equal(found!.messages.length, 2);

    await site.pasteTwice(section.block(0));
    await site.publishIds('orders', ['A-2', 'A-2']);
    await site.deploy('fixed');
    await site.expectEffects({ 'A-2': [] });
    await site.run('pulsework resume Billing.charge');
    await healthy.audit();
    await untilNoBacklog(site, 'orders', 'billing');
    await site.expectEffects({ 'A-1': ['charge', 'charge'], 'A-2': ['charge'] });
  },
};

const slowHandler: Drill = {
  title: 'a message that timed out runs once more after the redrive, beside the effects of its attempts',
  sections: ["A slow handler's message is redelivered"],
  service,
  async run(site) {
    const section = site.section("A slow handler's message is redelivered");
    const worker = await site.deploy('short-timeout');
    site.keepBusy({ send: (id) => site.publishIds('tours', [id]), effects: ['plan'] });
    const endHang = site.ledger.disturb('plan', 'hangs', /^slow/);
    await site.publishIds('tours', ['slow-1']);
    await site.untilLetters('tours', 'routes', 1);
    assert(worker.hasLogged('HANDLER_TIMED_OUT'));

    await site.pasteTwice(section.block(0));
    await site.publishIds('tours', ['slow-2']);
    await site.deploy('fixed');
    endHang();
    await site.expectEffects({ 'slow-1': ['plan', 'plan'], 'slow-2': [] });

    await site.pasteTwice(section.block(1));
    await site.untilLetters('tours', 'routes', 0);
    await site.expectEffects({ 'slow-1': ['plan', 'plan', 'plan'], 'slow-2': ['plan'] });
    section.requireWarning('may have had its effect', section.block(1));
  },
};

export const DUPLICATES: readonly Drill[] = [publishedTwice, slowHandler];
