// Drills for runs that lack their start, their slot or their signal.
import assert from 'node:assert/strict';
import { untilNoBacklog } from '../../backlogs.js';
import type { Drill } from '../../drill.js';
import { each } from '../../numbered.js';
import type { Site } from '../../site.js';

const service = new URL('../../services/late-orders.ts', import.meta.url);
const CHECKOUT_TRIGGER = 'pulsework-workflow-checkout:orders';
/** The page's `checkout` also waits for a payment. In the service, `layaway` has that part. */
const LAYAWAY = { checkout: 'layaway' };

function order(site: Site, orderId: string): Promise<void> {
  return site.publish('orders', { orderId }, { key: orderId });
}

function pay(site: Site, orderId: string, cents: number): Promise<void> {
  return site.publish('payments', { orderId, cents }, { key: orderId });
}

function keepPaying(site: Site) {
  const send = (id: string) => site.publish('layaways', id).then(() => pay(site, id, 1_000));
  return site.keepBusy({ send, effects: ['reserve', 'book 1000'] });
}

export const missingMessage: Drill = {
  title: 'an order without a key, a dead-lettered one and an ignored one are found and ship once',
  sections: ['A workflow did not start'],
  service,
  async run(site) {
    const section = site.section('A workflow did not start');
    const find = (id: string) => site.run(`pulsework find ${id} --since 2d 2>&1`, { mayFail: true });
    await site.startWorker();
    site.keepBusy({ send: (id) => order(site, id), effects: ['ship'] });
    await order(site, 'rejected-1');
    await order(site, 'ignored-1');
    await site.untilLetters('orders', 'pulsework-workflow-checkout', 1);
    assert.match(await find('rejected-1'), /dead.letter/);
    assert.match(await find('ignored-1'), /acknowledged/);

    await site.run(`pulsework pause ${CHECKOUT_TRIGGER}`);
    await site.publish('orders', { orderId: 'keyless-1' });
    await order(site, 'keyed-1');
    await site.deploy('fixed');
    assert.match(await find('keyed-1'), /waiting/);
    assert.doesNotMatch(await find('keyless-1'), /waiting/);
    // A reader who checks only the producer finds no fault there, and the order keeps waiting.
    if (section.says('`find` shows nothing | Check the trigger')) {
      assert.match(await site.run('pulsework status'), /checkout:orders.*paused/);
      await site.run(`pulsework resume ${CHECKOUT_TRIGGER}`);
    }
    await site.expectEffects(each(['keyless-1', 'keyed-1'], ['ship']));

    await site.run(`pulsework dead-letters redrive --handler ${CHECKOUT_TRIGGER} --yes`);
    await site.paste(section.block(0), { names: { 'A-1': 'ignored-1' } });
    await site.auditHealthyWork();
    await site.expectEffects(each(['keyless-1', 'keyed-1', 'rejected-1', 'ignored-1'], ['ship']));
  },
};

export const startByHand: Drill = {
  title: 'a run that is started by hand ships once despite repeats and its late start, except with idReuse',
  sections: ['A workflow did not start'],
  service,
  async run(site) {
    const section = site.section('A workflow did not start');
    await site.startWorker();
    const healthy = site.keepBusy({ send: (id) => order(site, id), effects: ['ship'] });
    const missing = ['A-1', 'A-2', 'A-3'];
    const starts = [...missing, 'healthy-1'].map((id) => `'${JSON.stringify({ id, input: { orderId: id } })}'`);
    await site.run(String.raw`printf '%s\n' ${starts.join(' ')} > starts.ndjson`);

    await site.run('pulsework workflows pause checkout');
    await site.paste(section.block(0));
    const [repeat] = await site.paste(section.block(0), { mayFail: true });
    assert.match(repeat!.output, /already exists.*nothing was started/);
    await site.pasteTwice(section.block(1));
    await site.run('pulsework workflows unpause checkout');
    for (const id of missing) await site.untilStatus('checkout', id, 'completed');
    await site.paste(section.block(0), { mayFail: true });
    for (const id of missing) await order(site, id);
    await healthy.audit();
    await untilNoBacklog(site, 'orders', 'pulsework-workflow-checkout');
    await site.expectEffects(each(missing, ['ship']));

    await site.deploy('id-reuse');
    await site.paste(section.block(1));
    await site.paste(section.block(0));
    await order(site, 'A-2');
    await site.expectEffects({ ...each(['A-1', 'A-2'], ['ship', 'ship']), 'A-3': ['ship'] });
    section.requireWarning('With `idReuse`, a late start or a repeated command can run', section.block(0));
  },
};

export const fullLimit: Drill = {
  title: 'queued runs begin once when the holder of their slot is cancelled, or their limit is raised',
  sections: ['Workflows start or wake late'],
  service,
  async run(site) {
    await site.startWorker();
    site.keepBusy({ send: (id) => site.publish('exports', id), effects: ['open', 'send'], everyMs: 2_000 });
    await site.publishIds('exports', ['north-slow', 'south-slow']);
    await site.expectEffects(each(['north-slow', 'south-slow'], ['open']));
    await site.publishIds('exports', ['north-1', 'south-1']);
    await site.untilStatus('export', 'south-1', 'running');
    assert.match(await site.run('pulsework workflows show export south-1'), /queued/);

    await site.run('pulsework workflows cancel export north-slow --yes');
    await site.untilStatus('export', 'north-1', 'completed');
    await site.run('pulsework workflows cancel export north-slow --yes', { mayFail: true });
    await site.expectEffects({ 'south-1': [] });

    await site.deploy('higher-limit');
    // Without another start, the key's limiter would notice the new limit only at its audit, within ten minutes.
    await site.publish('exports', 'south-2');
    await site.until('the higher limit', () => site.ledger.effectsOf('south-1').length > 0, 240_000);
    await site.expectEffects({
      ...each(['north-1', 'south-1', 'south-2'], ['open', 'send']),
      'north-slow': ['open', 'discard'],
      'south-slow': ['open'],
    });
  },
};

export const lostSignal: Drill = {
  title: 'a signal that is sent by hand counts once, and a late original counts as well',
  sections: ['A workflow waits for a signal'],
  service,
  async run(site) {
    const section = site.section('A workflow waits for a signal');
    const block = section.block(0);
    const signal = (id: string) => ({ names: { ...LAYAWAY, 'A-1': id } });
    await site.startWorker();
    keepPaying(site);
    const waiting = ['ignored-1', 'rejected-1', 'paused-1', 'late-1'];
    await site.publishIds('layaways', waiting);
    await site.expectEffects(each(waiting, ['reserve']));
    await pay(site, 'ignored-1', 500);
    await pay(site, 'rejected-1', 500);
    await site.untilLetters('payments', 'pulsework-workflow-layaway', 1);
    await site.deploy('fixed');

    await site.run('pulsework dead-letters redrive --handler pulsework-workflow-layaway:payments --yes');
    await site.pasteTwice(block, signal('ignored-1'));
    await site.run('pulsework workflows pause layaway paused-1');
    await site.pasteTwice(block, signal('paused-1'));
    assert.match(await site.run('pulsework workflows show layaway paused-1'), /unread signal/);
    await site.run('pulsework workflows unpause layaway paused-1');

    await site.paste(block, signal('late-1'));
    await pay(site, 'late-1', 500);
    await site.untilStatus('layaway', 'late-1', 'completed');
    await site.paste(block, { ...signal('late-1'), mayFail: true });
    await site.expectEffects({
      ...each(['ignored-1', 'rejected-1', 'paused-1'], ['reserve', 'book 500']),
      'late-1': ['reserve', 'book 500', 'book 500'],
    });
    section.requireWarning('the run receives both', block);
  },
};

export const givingUp: Drill = {
  title: 'a repeated cancellation compensates once, and spares a refund in a catch block',
  sections: ['A workflow waits for a signal'],
  service,
  async run(site) {
    const section = site.section('A workflow waits for a signal');
    const block = section.block(1);
    const cancel = (id: string, mayFail = false) => site.paste(block, { names: { ...LAYAWAY, 'A-1': id }, mayFail });
    await site.startWorker();
    keepPaying(site);
    const waiting = ['retrying-1', 'paused-1', 'deposit-once', 'deposit-twice'];
    await site.publishIds('layaways', waiting);
    await site.expectEffects(each(waiting, ['reserve']));

    const allowRelease = site.ledger.disturb('release', 'fails', ['retrying-1']);
    await cancel('retrying-1');
    await cancel('retrying-1');
    allowRelease();
    await site.untilStatus('layaway', 'retrying-1', 'cancelled');
    await cancel('retrying-1', true);
    await site.run('pulsework workflows pause layaway paused-1');
    await cancel('paused-1');
    await site.run('pulsework workflows unpause layaway paused-1');

    await cancel('deposit-once');
    await cancel('deposit-twice');
    await site.expectEffects(each(['deposit-once', 'deposit-twice'], ['reserve', 'recall']));
    await cancel('deposit-twice');
    for (const id of ['deposit-once', 'deposit-twice']) {
      await site.run(`pulsework workflows signal layaway ${id} returned`);
    }
    await site.expectEffects({
      ...each(['retrying-1', 'paused-1'], ['reserve', 'release']),
      ...each(['deposit-once', 'deposit-twice'], ['reserve', 'recall', 'refund', 'release']),
    });
  },
};
