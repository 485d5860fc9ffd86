// Drills that roll back against the advice of the page's table, check the stated harm, and deploy the stated fix.
import assert from 'node:assert/strict';
import type { Drill } from '../../drill.js';
import type { Change } from '../../services/one-way-changes.js';
import type { Site } from '../../site.js';

const service = new URL('../../services/one-way-changes.ts', import.meta.url);
const SECTION = 'Roll back a deploy';

async function deploy(site: Site, release: string, changes: readonly Change[]): Promise<void> {
  site.env['CHANGES'] = changes.join();
  await site.deploy(release);
}

/** Starts the run `NAME-RUN` of the workflow that has the change's name. */
function order(site: Site, name: Change, run: string, fields = {}): Promise<void> {
  return site.publish(`${name}-orders`, { id: `${name}-${run}`, ...fields });
}

function approve(site: Site, name: Change, run: string): Promise<void> {
  return site.publish(`${name}-approvals`, `${name}-${run}`);
}

function keepBooking(site: Site) {
  return site.keepBusy({ send: (id) => site.publish('events', { type: 'paid', id }), effects: ['book paid'] });
}

function requireRows(site: Site, adviceByRelease: Readonly<Record<string, string>>): void {
  for (const [release, advice] of Object.entries(adviceByRelease)) {
    site.section(SECTION).requireWarning(new RegExp(String.raw`^\| ${release}.*\|.*\| \[?${advice}`, 'm'));
  }
}

export const changedWorkflows: Drill = {
  title: 'a rollback of a result, patch, step, update or field does the stated harm, and the fix continues the runs',
  sections: [SECTION],
  service,
  async run(site) {
    const changes: Change[] = ['result', 'listed-patch', 'step', 'update', 'field'];
    await deploy(site, 'bad', changes);
    keepBooking(site);
    for (const change of changes) await order(site, change, 'early', change === 'field' ? { currency: 'JPY' } : {});
    await order(site, 'result', 'late');
    await order(site, 'field', 'late', { currency: 'JPY' });
    await site.expectEffects({ 'update-early': ['ask'] });
    await site.publish('amendments', 'update-early');
    const waiting = {
      'listed-patch-early': ['check', 'ask'],
      'step-early': ['check', 'ask'],
      'update-early': ['ask', 'amend'],
    };
    await site.expectEffects({ ...waiting, 'result-late': ['ask'], 'field-late': ['ask'] });

    const report = await site.run('CHANGES= pulsework rehearse', { mayFail: true });
    for (const name of ['listed-patch', 'step', 'update', 'field']) assert.match(report, RegExp(`"${name}"`));
    await deploy(site, 'previous', []);
    for (const change of changes) await approve(site, change, 'early');
    await site.untilStatus('step', 'step-early', 'blocked');
    await site.untilStatus('update', 'update-early', 'blocked');
    await site.expectEffects({
      ...waiting,
      'result-early': ['ask', 'charge NaN'],
      'field-early': ['ask'],
    });
    requireRows(site, {
      "Changed the form of a step's result": 'Deploy a fix',
      'Added a step without a patch': 'Do not roll back',
      'Added an update': 'Deploy a fix',
      'Added an input field': 'Roll back',
    });

    await deploy(site, 'fixed', changes);
    await approve(site, 'result', 'late');
    await approve(site, 'field', 'late');
    await site.expectEffects({
      ...Object.fromEntries(Object.entries(waiting).map(([id, effects]) => [id, [...effects, 'charge 30']])),
      'result-late': ['ask', 'charge 30'],
      'field-early': ['ask', 'charge 30 JPY'],
      'field-late': ['ask', 'charge 30 JPY'],
    });
  },
};

export const changedMessages: Drill = {
  title: 'a rollback of a subscription, event type, plugin or key does the stated harm, and the fix loses nothing',
  sections: [SECTION],
  service,
  async run(site) {
    const changes: Change[] = ['subscription', 'event-type', 'plugin', 'key'];
    await deploy(site, 'previous', []);
    keepBooking(site);
    await deploy(site, 'bad', changes);
    await site.publish('mails', 'mail-1');
    await order(site, 'key', '1');
    await site.expectEffects({ 'mail-1': ['mail'], 'key-1': ['ask'] });

    await deploy(site, 'previous', []);
    await approve(site, 'key', '1');
    await site.publish('events', { type: 'refunded', id: 'refund-1' });
    const encoded = Buffer.from(JSON.stringify({ id: 'file-1' })).toString('base64');
    await site.publish('files', encoded, { properties: { encoding: 'base64' } });
    await site.untilLetters('events', 'bookkeeping', 1);
    await site.untilLetters('files', 'archive', 1);
    await site.expectEffects({ 'mail-1': ['mail', 'mail'], 'key-1': ['ask'], 'refund-1': [], 'file-1': [] });
    requireRows(site, {
      'Renamed a subscription': 'Deploy a fix that keeps the new name',
      'Added an event type': 'Roll back, and .redrive',
      'Compressed or encrypted payloads': 'Keep the plugin',
      'Added a workflow encryption key': 'Keep the key',
    });

    await deploy(site, 'fixed', changes);
    await site.run('pulsework dead-letters redrive --handler bookkeeping --yes');
    await site.run('pulsework dead-letters redrive --handler archive --yes');
    await site.expectEffects({
      'mail-1': ['mail', 'mail'],
      'key-1': ['ask', 'charge 30'],
      'refund-1': ['book refunded'],
      'file-1': ['archive'],
    });
  },
};
