// The drills of docs/guides/handlers/tenants.md.
import assert from 'node:assert/strict';
import { untilNoBacklog } from '../backlogs.js';
import type { Drill, PageDrills } from '../drill.js';
import { each, numbered } from '../numbered.js';
import type { Site } from '../site.js';

const service = new URL('../services/tenant-mails.ts', import.meta.url);

function send(site: Site, topic: string, id: string): Promise<void> {
  return site.publish(topic, id, { key: id, properties: { tenant: id.split('-')[0]! } });
}

async function sendAll(site: Site, topic: string, ids: readonly string[]): Promise<void> {
  for (const id of ids) await send(site, topic, id);
}

function keepMailing(site: Site) {
  return site.keepBusy({ send: (id) => send(site, 'mails', id), effects: ['mail'] });
}

const flood: Drill = {
  title: 'a flooding tenant is found, parked and resumed, and each mail is sent once',
  sections: ['Serve other tenants during a flood', 'Pause or slow one tenant'],
  service,
  async run(site) {
    const diagnosis = site.section('Serve other tenants during a flood');
    const parking = site.section('Pause or slow one tenant');
    await site.startWorker();
    const healthy = keepMailing(site);
    const mails = numbered('north', 300);
    await sendAll(site, 'mails', mails);

    await site.paste(diagnosis.block(0));
    const [count] = await site.paste(diagnosis.block(1));
    assert.match(count!.output, /300 north\n$/);

    site.env['RELEASE'] = 'parking';
    await site.pasteTwice(parking.block(0));
    await site.deploy('parking');
    await site.pasteTwice(parking.block(1));
    const lateMails = numbered('north-late', 5);
    await sendAll(site, 'mails', lateMails);
    await site.paste(diagnosis.block(2));
    await healthy.audit();
    await untilNoBacklog(site, 'mails', 'mailer');
    await site.expectEffects(each(lateMails, []));

    await site.pasteTwice(parking.block(2));
    await untilNoBacklog(site, 'mails-overflow', 'mailer');
    await site.deploy('fixed');
    await site.expectEffects(each([...mails, ...lateMails], ['mail']));
  },
};

const redrive: Drill = {
  title: "a redrive sends one tenant's letters once, also too early, twice or during a pause",
  sections: ['Redrive the dead letters of one tenant'],
  service,
  async run(site) {
    const block = site.section('Redrive the dead letters of one tenant').block(0);
    await site.deploy('fixed');
    keepMailing(site);
    const north = numbered('north', 3);
    const south = numbered('south', 2);
    const repair = site.ledger.disturb('mail', 'fails', [...north, ...south]);
    await sendAll(site, 'mails', [...north, ...south]);
    await site.untilLetters('mails', 'mailer', 5);

    await site.paste(block, { mayFail: true });
    assert.equal(await site.countLetters('mails', 'mailer'), 5);

    repair();
    await site.run('pulsework pause Mailer.send');
    await site.pasteTwice(block);
    await site.run('pulsework resume Mailer.send');
    await site.expectEffects({ ...each(north, ['mail']), ...each(south, []) });
    assert.equal(await site.countLetters('mails', 'mailer'), 2);
  },
};

const replay: Drill = {
  title: "a replay repeats only one tenant's messages, each time that it is pasted",
  sections: ['Reprocess the messages of one tenant'],
  service,
  async run(site) {
    const section = site.section('Reprocess the messages of one tenant');
    const block = section.block(0);
    await site.deploy('fixed');
    const healthy = keepMailing(site);
    await sendAll(site, 'mails', ['north-1', 'south-1']);
    await site.expectEffects(each(['north-1', 'south-1'], ['mail']));

    await site.paste(block, { names: { ' --again': '' }, mayFail: true });
    await site.expectEffects({ 'north-1': ['mail'] });
    await site.paste(block);
    await site.expectEffects({ 'north-1': ['mail', 'mail'] });
    await site.paste(block);
    await site.expectEffects({ 'north-1': ['mail', 'mail', 'mail'], 'south-1': ['mail'] });
    section.requireWarning('repeats finished work, including payments, each time that you run it', block);

    // The route for messages without a key, while another tenant's message waits behind a pause.
    await healthy.audit();
    await site.run('pulsework pause Mailer.send');
    await send(site, 'mails', 'south-2');
    const adminUrl = section.says('Set `PULSAR_ADMIN_URL` for that command') ? '' : 'env -u PULSAR_ADMIN_URL';
    const command = `RELEASE=only-north ${adminUrl} pulsework replay --handler Mailer.send --since 6h --yes`;
    assert.match(await site.run(`${command} 2>&1`, { mayFail: true }), /Replayed \d+ of/);
    await site.run('pulsework resume Mailer.send');
    await site.expectEffects(each(['south-1', 'south-2'], ['mail']));
  },
};

const workflows: Drill = {
  title: "one tenant's runs are paused, resumed and cancelled while the others finish",
  sections: ['Pause, retry or cancel the workflows of one tenant'],
  service,
  async run(site) {
    const section = site.section('Pause, retry or cancel the workflows of one tenant');
    await site.startWorker();
    const startAndPay = (id: string) => send(site, 'invoices', id).then(() => send(site, 'payments', id));
    site.keepBusy({ send: startAndPay, effects: ['bill', 'book'] });

    // No run matches yet, which must not pause the type.
    await site.paste(section.block(0));
    const north = numbered('north', 3);
    await sendAll(site, 'invoices', [...north, 'south-1']);
    await site.expectEffects(each([...north, 'south-1'], ['bill']));

    await site.run('pulsework workflows pause invoice north-1');
    await site.pasteTwice(section.block(0));
    await sendAll(site, 'payments', ['north-1', 'north-2', 'south-1']);
    await site.untilStatus('invoice', 'south-1', 'completed');
    await site.expectEffects(each(north, ['bill']));

    await site.paste(section.block(1));
    await site.expectEffects(each(['north-1', 'north-2'], ['bill', 'book']));
    section.requireWarning('also continues a run that somebody else had paused', section.block(1));
    await site.untilStatus('invoice', 'north-2', 'completed');
    await site.paste(section.block(1), { mayFail: true });

    await send(site, 'invoices', 'south-2');
    await site.expectEffects({ 'south-2': ['bill'] });
    await site.paste(section.block(0));
    const cancellation = site.section('Cancel runs that should not have started', 'repair-workflows');
    const selection = {
      names: { checkout: 'invoice', '--since': '--attribute tenant=north --since' },
      variables: { SINCE: '1h', UNTIL: new Date().toISOString() },
    };
    for (const position of [0, 1, 2]) await site.paste(cancellation.block(position), selection);
    if (section.says('compensates only after its pause')) await site.paste(section.block(1));
    await site.untilStatus('invoice', 'north-3', 'cancelled');
    await send(site, 'payments', 'south-2');
    await site.expectEffects({
      ...each(['north-1', 'north-2', 'south-1', 'south-2'], ['bill', 'book']),
      'north-3': ['bill', 'void'],
    });
  },
};

export const tenantIncidents: PageDrills = {
  drills: [flood, redrive, replay, workflows],
  under: 'Incidents of one tenant',
};
