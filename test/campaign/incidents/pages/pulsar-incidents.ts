// The drills of docs/guides/incidents/pulsar-incidents.md.
import assert from 'node:assert/strict';
import type { Finding } from 'pulsework/operations';
import { untilNoBacklog } from '../backlogs.js';
import type { Drill, PageDrills } from '../drill.js';
import { each, numbered } from '../numbered.js';
import type { Site } from '../site.js';

const service = new URL('../services/order-billing.ts', import.meta.url);
const QUOTA = 'A backlog quota is exceeded';
const SMALL_QUOTA = '--limit 20K --policy producer_exception';

const now = () => new Date().toISOString();
const auditsOf = (ids: readonly string[]) => ids.map((id) => `audit-${id}`);

function keepIndexing(site: Site) {
  return site.keepBusy({ send: (id) => site.publish('documents', id), effects: ['index'] });
}

function keepCharging(site: Site) {
  return site.keepBusy({ send: (id) => site.publish('orders', id), effects: ['charge'] });
}

/** Leaves only the handler of the healthy work running. */
async function stopBilling(site: Site): Promise<void> {
  await site.stopWorkers();
  await site.startWorker(['--no-health', '--only', 'index']);
}

const rejectedOutput: Drill = {
  title: 'an oversized output and a rejected schema lose no sale, but repeat its charge',
  sections: ['The broker rejects a publish'],
  service,
  async run(site) {
    const section = site.section('The broker rejects a publish');
    await site.startWorker();
    keepIndexing(site);
    await site.publishIds('sales', ['small-1', 'large-1']);
    await site.untilLetters('sales', 'cashier', 1);
    await site.expectEffects({ 'small-1': ['charge'], 'large-1': ['charge', 'charge'] });
    section.requireWarning("Each attempt repeats the handler's work");

    const worker = await site.deploy('new-field');
    await site.publish('sales', 'waiting-1');
    await site.until('the rejected schema', () => worker.hasLogged('IncompatibleSchema'));
    await site.expectEffects({ 'waiting-1': ['charge'] });
    await site.deploy('fixed');
    await site.run('pulsework dead-letters redrive --handler cashier --yes');
    await untilNoBacklog(site, 'sales', 'cashier');

    await site.expectEffects({ 'waiting-1': ['charge', 'charge'], 'large-1': ['charge', 'charge', 'charge'] });
    section.requireWarning('If you restart a worker meanwhile, its waiting messages run again');
    const receipts = await site.json<{ payload: { id: string } }>(
      'pulsework tail receipts --from 1h --no-follow --json',
    );
    assert.deepEqual(receipts.map(({ payload }) => payload.id).toSorted(), ['large-1', 'small-1', 'waiting-1']);
  },
};

const orphanedSubscription: Drill = {
  title: 'a higher quota and the deletion of an unused subscription let orders in again',
  sections: [QUOTA],
  service,
  async run(site) {
    const section = site.section(QUOTA);
    const { admin, namespace } = site.servers;
    const isAccepted = async (id: string) => {
      const command = `pulsework publish orders --data '"${id}"' > /dev/null; echo $?`;
      return (await site.run(command)) === '0\n';
    };
    await site.startWorker();
    keepIndexing(site);
    await admin.createSubscription(`persistent://${namespace}/orders`, 'old-billing');
    await site.publish('orders', 'order-1', { properties: { note: 'x'.repeat(30_000) } });
    await site.expectEffects({ 'order-1': ['charge'] });
    await site.run(`pulsar-admin topicPolicies set-backlog-quota ${SMALL_QUOTA} ${namespace}/orders`);
    await site.until('a full topic', async () => !(await isAccepted('probe')));

    await site.pasteTwice(section.block(0));
    assert.equal(await isAccepted('order-2'), false, "the namespace's quota has overridden the topic's");
    await site.pasteTwice(section.block(1));
    await site.until('an accepted order', () => isAccepted('order-2'));

    // The broker refuses to delete a subscription that is in use.
    const [inUse] = await site.paste(section.block(2), { names: { 'old-billing': 'billing' }, mayFail: true });
    assert.notEqual(inUse!.code, 0);
    await site.paste(section.block(2));
    await site.paste(section.block(2), { mayFail: true });
    const { subscriptions } = await admin.stats(`persistent://${namespace}/orders`);
    assert.deepEqual(Object.keys(subscriptions).toSorted(), ['audit', 'billing']);
    section.requireWarning('Deleting a subscription discards its backlog', section.block(2));
    await site.publish('orders', 'order-3');
    await site.expectEffects(each(numbered('order', 3), ['charge']));
  },
};

const fullLetterTopic: Drill = {
  title: 'a full dead letter topic is redriven although one letter fails again',
  sections: [QUOTA],
  service,
  async run(site) {
    const { namespace } = site.servers;
    const valid = numbered('valid', 30);
    await site.startWorker();
    keepCharging(site);
    await site.publishIds('documents', ['broken-1', ...valid]);
    await site.untilLetters('documents', 'index', 31);
    await site.deploy('fixed');
    const quota = '--limit 5K --policy producer_request_hold';
    await site.run(`pulsar-admin topicPolicies set-backlog-quota ${quota} ${namespace}/documents-index-DLQ`);
    await site.until('the quota', async () => /is full/.test(await site.run('pulsework doctor', { mayFail: true })));

    await site.run('timeout -s INT -k 60 20 pulsework dead-letters redrive --handler index --yes', { mayFail: true });
    if (site.section(QUOTA).says('export, purge and import')) {
      const repair = site.section('Purge and restore dead letters', 'dead-letters');
      const selectsHandler = site.section(QUOTA).says('`--handler` in place of `--cause`');
      const names = selectsHandler ? { '--cause undecodable': '--handler index' } : {};
      await site.paste(repair.block(0), { variables: { UNTIL: now() }, names });
      await site.paste(repair.block(1));
      await site.run('pulsework dead-letters redrive --handler index --yes', { mayFail: true });
    }

    await site.expectEffects(each(valid, ['index']));
    assert.doesNotMatch(await site.run('pulsework doctor', { mayFail: true }), /is full/);
    const letters = await site.json<{ payload: string }>('pulsework dead-letters list --handler index --json');
    assert.deepEqual(
      letters.map(({ payload }) => payload),
      ['broken-1'],
    );
  },
};

const shorterRetention: Drill = {
  title: 'a shorter retention keeps the size limit and the backlog',
  sections: ["Pulsar's disk is filling"],
  service,
  async run(site) {
    const section = site.section("Pulsar's disk is filling");
    const path = `/namespaces/${site.servers.namespace}/retention`;
    await site.servers.admin.call('POST', path, { retentionTimeInMinutes: 30 * 24 * 60, retentionSizeInMB: 50 * 1024 });
    await site.startWorker();
    keepIndexing(site);
    await site.run('pulsework pause Billing.charge');
    await site.publish('orders', 'waiting-1');

    await site.pasteTwice(section.block(0), { variables: { SIZE: '50G' } });

    const retention = await site.servers.admin.call('GET', path);
    assert.deepEqual(retention, { retentionTimeInMinutes: 7 * 24 * 60, retentionSizeInMB: 50 * 1024 });
    section.requireWarning('A shorter retention deletes messages that you could otherwise reprocess', section.block(0));
    await site.run('pulsework resume Billing.charge');
    await site.expectEffects({ 'waiting-1': ['charge'] });
  },
};

const expiredBacklog: Drill = {
  title: 'expired orders are replayed once, unless the handler records nothing',
  sections: ['A backlog has disappeared'],
  service,
  async run(site) {
    const section = site.section('A backlog has disappeared');
    const block = section.block(0);
    await site.startWorker();
    keepIndexing(site);
    const SINCE = now();
    await site.publish('orders', 'done-1');
    await site.expectEffects({ 'done-1': ['charge'] });
    await stopBilling(site);
    const expired = numbered('expired', 3);
    await site.publishIds('orders', expired);
    const variables = { SINCE, UNTIL: new Date(Date.now() + 1).toISOString() };
    // A change of the policy makes the broker check it at once.
    await site.until('the expiry', async () => {
      await site.run(`pulsar-admin topicPolicies set-message-ttl --ttl 1 ${site.servers.namespace}/orders`);
      return (await site.backlog('orders', 'billing')) === 0;
    });

    const report = JSON.parse(await site.run('pulsework doctor --json', { mayFail: true })) as { findings: Finding[] };
    const fixes = new Set(report.findings.filter(({ message }) => message.includes('TTL')).map(({ fix }) => fix!));
    assert.equal(fixes.size, 1);
    for (const fix of fixes) await site.run(fix);
    await site.deploy('first');
    await site.publish('orders', 'later-1');
    await site.expectEffects({ 'later-1': ['charge'], ...each(expired, []) });

    // The command exits with 1 when it skips recorded work.
    await site.pasteTwice(block, { variables, mayFail: true });
    await site.expectEffects(each(['done-1', ...expired, 'later-1'], ['charge']));

    await site.deploy('not-idempotent');
    await site.paste(block, { variables });
    await site.expectEffects({ ...each(['done-1', ...expired], ['charge', 'charge']), 'later-1': ['charge'] });
    section.requireWarning('every message of that time runs, at each repeat of the command', block);
  },
};

const skippedImport: Drill = {
  title: 'a wrong import is skipped, and its correction is charged once',
  sections: ['Discard a backlog'],
  service,
  async run(site) {
    const section = site.section('Discard a backlog');
    const imported = numbered('imported', 3);
    await site.startWorker();
    const healthy = keepCharging(site);
    await site.pasteTwice(section.block(0));
    for (const id of imported) await site.publish('orders', id, { key: id, properties: { import: 'wrong' } });
    await site.deploy('discard');
    await site.pasteTwice(section.block(2));
    await healthy.audit();
    await untilNoBacklog(site, 'orders', 'billing');
    await site.expectEffects(each(imported, []));

    const SINCE = now();
    await site.publishIds('orders', imported);
    await untilNoBacklog(site, 'orders', 'billing');
    if (section.says('reprocess the corrected messages with `--again`')) {
      const replay = site.section('Reprocess messages after a bad deploy', 'repair-messages').block(0);
      const names = { '--handler index': '--handler Billing.charge' };
      await site.pasteTwice(replay, { variables: { SINCE, UNTIL: now() }, names, mayFail: true });
    }
    await site.expectEffects(each(imported, ['charge']));
    section.requireWarning('it is silently skipped', section.block(2));
  },
};

const poisonedImport: Drill = {
  title: 'the correction of a dead-lettered import is dead-lettered too, and charged once by its redrive',
  sections: ['Discard a backlog'],
  service,
  async run(site) {
    const section = site.section('Discard a backlog');
    await site.deploy('reject');
    keepCharging(site);
    await site.publish('orders', 'imported-1', { key: 'imported-1', properties: { import: 'wrong' } });
    await site.untilLetters('orders', 'billing', 1);
    const since = now();
    await site.publishIds('orders', ['imported-1']);
    await site.untilLetters('orders', 'billing', 2);
    section.requireWarning('skipped or dead-lettered too', section.block(2));

    if (section.says('Redrive such letters')) {
      await site.run(`pulsework dead-letters redrive --handler Billing.charge --since ${since} --yes`);
    }
    await site.expectEffects({ 'imported-1': ['charge'] });
    await site.untilLetters('orders', 'billing', 1);
  },
};

const clearedBacklog: Drill = {
  title: 'a cleared backlog spares other subscriptions, and a repeat discards new orders',
  sections: ['Discard a backlog'],
  service,
  async run(site) {
    const section = site.section('Discard a backlog');
    const wrong = numbered('wrong', 3);
    await site.startWorker();
    keepIndexing(site);
    await site.paste(section.block(0));
    await site.publishIds('orders', wrong);
    await stopBilling(site);

    await site.paste(section.block(1));
    await site.publish('orders', 'between-1');
    await site.paste(section.block(1));
    section.requireWarning('a repeat discards those that have arrived since', section.block(1));
    await site.publish('orders', 'later-1');
    await site.deploy('first');
    await site.paste(section.block(2));

    await untilNoBacklog(site, 'orders', 'billing');
    await site.expectEffects({
      ...each([...wrong, 'between-1'], []),
      'later-1': ['charge'],
      ...each(auditsOf([...wrong, 'between-1', 'later-1']), ['audit']),
    });
  },
};

export const pulsarIncidents: PageDrills = {
  drills: [
    rejectedOutput,
    orphanedSubscription,
    fullLetterTopic,
    shorterRetention,
    expiredBacklog,
    skippedImport,
    poisonedImport,
    clearedBacklog,
  ],
};
