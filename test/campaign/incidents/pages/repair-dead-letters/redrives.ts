// The drills that redrive dead letters.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { untilNoBacklog } from '../../backlogs.js';
import { BILLING, keepCharging, letterOf, sendOrders, untilBillingLetters } from '../../billing-orders.js';
import type { Drill } from '../../drill.js';
import { each, numbered } from '../../numbered.js';
import { commandsOf } from '../../page.js';

const WAVE = 'Redrive dead letters';

const wave: Drill = {
  title: 'the valid letters of a wave are charged once, also if a failed attempt has paid',
  sections: [WAVE],
  service: BILLING,
  async run(site) {
    const section = site.section(WAVE);
    await site.startWorker();
    keepCharging(site);
    const valid = [...numbered('valid', 20), 'valid-and-paid'];
    await sendOrders(site, valid);
    await sendOrders(site, ['broken-1'], { cents: -1 });
    // These would succeed, so the ledger shows a redrive that selects too much.
    const endFailures = site.ledger.disturb('charge', 'fails', ['other-1']);
    await sendOrders(site, ['other-1']);
    await untilBillingLetters(site, 23);
    endFailures();

    await site.pasteTwice(section.block(0));
    await sendOrders(site, ['valid-waiting']);
    const variables = { FINGERPRINT: (await letterOf(site, 'valid-1')).fingerprint };
    assert.match(variables.FINGERPRINT, /[ (]/);
    const [groups, list] = await site.paste(section.block(1), { variables });
    assert.match(groups!.output, /21 +Billing\.charge/);
    assert.match(list!.output, /valid-20/);
    assert.doesNotMatch(list!.output, /broken-1|other-1/);

    // A redrive from a checkout without the fix keeps its letters.
    const lookup = section.says('look the payment up at the provider') ? 'lookup' : '';
    site.env['RELEASE'] = lookup;
    await site.paste(section.block(3), { variables, mayFail: true });
    await untilBillingLetters(site, 23);

    await site.deploy(`fixed ${lookup}`);
    await site.pasteTwice(section.block(2));
    await site.pasteTwice(section.block(3), { variables });
    await untilBillingLetters(site, 2);
    await site.expectEffects({
      ...each([...valid, 'valid-waiting'], ['charge']),
      ...each(['broken-1', 'other-1'], []),
      'receipt-valid-1': ['mail'],
    });
  },
};

const crashedRedrive: Drill = {
  title: 'a crashed redrive loses no letter and repeats its last call, and two at once repeat nothing',
  sections: ['Repeat an incomplete redrive'],
  service: BILLING,
  async run(site) {
    const block = site.section(WAVE).block(3);
    await site.startWorker();
    keepCharging(site);
    const first = numbered('valid', 4);
    await sendOrders(site, first);
    await untilBillingLetters(site, 4);
    const variables = { FINGERPRINT: (await letterOf(site, 'valid-1')).fingerprint };

    const endHang = site.ledger.disturb('charge', 'hangs', first);
    const env = { ...site.env, ...variables, RELEASE: 'fixed' };
    const command = spawn('bash', ['-c', `exec ${commandsOf(block).at(-1)} --yes`], {
      cwd: site.folder,
      env,
      stdio: 'ignore',
    });
    const exited = once(command, 'exit');
    site.atEnd(() => command.kill('SIGKILL'));
    await site.until('a hanging charge', () => first.some((id) => site.ledger.attemptsOf('charge', id) === 1));
    command.kill('SIGKILL');
    await exited;

    const later = numbered('valid-later', 4);
    await sendOrders(site, later);
    await untilBillingLetters(site, 8);
    endHang();
    const delivered = first.filter((id) => site.ledger.effectsOf(id).length === 1);
    site.env['RELEASE'] = 'fixed';
    await Promise.all([site.paste(block, { variables }), site.paste(block, { variables })]);
    await untilBillingLetters(site, 0);
    await site.expectEffects({ ...each([...first, ...later], ['charge']), ...each(delivered, ['charge', 'charge']) });
    site.section('Repeat an incomplete redrive').requireWarning('the repeated redrive delivers them again');
  },
};

const remoteRequest: Drill = {
  title: "a redrive skips a remote step's request, and the retried workflow charges once",
  sections: ['Repeat an incomplete redrive'],
  service: new URL('../../services/remote-charges.ts', import.meta.url),
  async run(site) {
    const section = site.section('Repeat an incomplete redrive');
    await site.startWorker();
    site.keepBusy({ send: (id) => site.publish('orders', id), effects: ['charge', 'ship'] });
    const endFailures = site.ledger.disturb('charge', 'fails', ['A-1']);
    await site.publish('orders', 'A-1');
    await site.untilStatus('checkout', 'A-1', 'failed');
    await site.untilLetters('charges', 'payments', 1);
    endFailures();

    const [letter] = await site.json<{ id: string; fingerprint: string }>('pulsework dead-letters list --json');
    const [, redrive] = await site.paste(site.section(WAVE).block(3), {
      variables: { FINGERPRINT: letter!.fingerprint },
      names: { 'Billing.charge': 'Payments.charge' },
      mayFail: true,
    });
    assert.equal(redrive!.code, 1);
    await site.expectEffects({ 'A-1': [] });

    if (section.says('Retry that workflow, and purge the letter')) {
      await site.run('pulsework workflows retry checkout A-1 --yes');
      await site.run(`pulsework dead-letters purge ${letter!.id} --yes`);
    }
    await site.expectEffects({ 'A-1': ['charge', 'ship'] });
    await site.untilLetters('charges', 'payments', 0);
  },
};

const routes: Drill = {
  title: 'each route charges once, and only the source route reaches another subscription',
  sections: ['Choose where the handler runs'],
  service: BILLING,
  async run(site) {
    const section = site.section('Choose where the handler runs');
    await site.deploy('retry-topic');
    const healthy = keepCharging(site);
    const names = [...section.text.matchAll(/^\| `(\w[\w-]+)` \|/gm)].map(([, name]) => name!);
    assert.deepEqual(names, ['retry-topic', 'handler', 'source']);
    const orders = names.map((route) => `valid-${route}`);
    await sendOrders(site, orders);
    await untilBillingLetters(site, 3);

    await site.deploy('retry-topic fixed');
    await site.run('pulsework pause Billing.charge');
    for (const route of [...names, ...names]) {
      await site.run(`pulsework dead-letters redrive --key valid-${route} --via ${route} --yes`);
    }
    await site.expectEffects({ ...each(orders, []), 'valid-handler': ['charge'] });
    await site.run('pulsework resume Billing.charge');
    await healthy.audit();
    await untilNoBacklog(site, 'orders-billing-RETRY', 'billing');
    await untilNoBacklog(site, 'orders', 'receipts');
    await site.expectEffects({
      ...each(orders, ['charge']),
      ...each(['receipt-valid-retry-topic', 'receipt-valid-handler'], ['mail']),
      'receipt-valid-source': ['mail', 'mail'],
    });
    section.requireWarning('**Every subscription** of the original topic receives it again');
  },
};

const correctedPayload: Drill = {
  title: 'a corrected payload is charged once, and an invalid correction keeps the letter',
  sections: ['Correct a payload'],
  service: BILLING,
  async run(site) {
    const block = site.section('Correct a payload').block(0);
    const correct = (cents: unknown) =>
      writeFileSync(join(site.folder, 'corrected.json'), JSON.stringify({ id: 'broken-1', cents }));
    await site.startWorker();
    keepCharging(site);
    await sendOrders(site, ['broken-1', 'broken-2'], { cents: -250 });
    await untilBillingLetters(site, 2);
    const names = { '12:7:-1': (await letterOf(site, 'broken-1')).id };

    correct('250');
    const [rejected] = await site.paste(block, { names, mayFail: true });
    assert.notEqual(rejected!.code, 0);

    correct(250);
    await site.paste(block, { names });
    await site.paste(block, { names, mayFail: true });
    await untilBillingLetters(site, 1);
    await site.expectEffects({ 'broken-1': ['charge'], 'broken-2': [] });
    assert.equal(site.ledger.effects.find(({ id }) => id === 'broken-1')!.detail, '250');
  },
};

/** Supplies the config that the sample only declares. */
const RUN_SCRIPT = `node --input-type=module --eval "
  globalThis.config = (await import('./pulsework.config.mjs')).default;
  await import('./redrive-euros.mjs');"`;

const script: Drill = {
  title: 'the script redrives only the orders in euros, also when it runs twice',
  sections: ['Redrive from a script'],
  service: BILLING,
  async run(site) {
    await site.startWorker();
    keepCharging(site);
    const euros = numbered('valid-euros', 3);
    await sendOrders(site, euros, { currency: 'EUR' });
    await sendOrders(site, ['valid-dollars'], { currency: 'USD' });
    await untilBillingLetters(site, 4);

    await site.run(RUN_SCRIPT);
    await untilBillingLetters(site, 4);
    site.env['RELEASE'] = 'fixed';
    await site.run(RUN_SCRIPT);
    await site.run(RUN_SCRIPT);
    await untilBillingLetters(site, 1);
    await site.expectEffects({ ...each(euros, ['charge']), 'valid-dollars': [] });
  },
};

export const REDRIVES: readonly Drill[] = [wave, crashedRedrive, remoteRequest, routes, correctedPayload, script];
