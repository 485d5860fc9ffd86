// Drills that replay corrected prices, and replace the runs that had a wrong price.
import assert from 'node:assert/strict';
import { untilNoBacklog } from '../../backlogs.js';
import type { Drill } from '../../drill.js';
import { each } from '../../numbered.js';
import type { Block } from '../../page.js';
import type { Site } from '../../site.js';
import { deployBadRelease, service } from './bad-release.js';

const RIGHT_QUOTE = ['save 1000', 'offer 1000'];
const WRONG_QUOTE = ['save 1900', 'offer 1900'];

function keepOrdering(site: Site, signalTopic: string, effects: readonly string[]) {
  const send = (id: string) => site.publishIds('orders', [id]).then(() => site.publishIds(signalTopic, [id]));
  return site.keepBusy({ send, effects, everyMs: 2_000 });
}

/** Returns once the trigger has handled all that was published before the call. */
async function untilPricesAreRead(site: Site, workflow: string, marker: string): Promise<void> {
  await site.publishIds('orders', [marker]);
  await site.until(`the run ${marker}`, async () => (await site.statusOf(workflow, marker)) !== undefined);
  await untilNoBacklog(site, 'priced', `pulsework-workflow-${workflow}`);
}

function nextCommandOf(output: string): string {
  const command = /^Next: (.*)/m.exec(output)?.[1];
  assert(command, `the replay printed no next command:\n${output}`);
  return command;
}

/** The command exits with 1 if a healthy order is still on its way to the handler. */
async function pasteBesideTraffic(site: Site, block: Block): Promise<void> {
  for (const { code, output } of await site.paste(block, { mayFail: true })) {
    assert.equal(code, output.includes('the workers have yet to handle') ? 1 : 0, output);
  }
}

export const replacedQuotes: Drill = {
  title: 'wrong quotes are replaced once and get their approvals again, and a paused one after a repeat',
  sections: ['Replace workflows that have a wrong input'],
  service,
  async run(site) {
    const section = site.section('Replace workflows that have a wrong input');
    await deployBadRelease(site, 'quote');
    keepOrdering(site, 'approvals', RIGHT_QUOTE);
    const unapproved = ['high-waiting', 'high-paused', 'high-cancelled', 'high-sample'];
    await site.publishIds('orders', [...unapproved, 'high-approved', 'right-waiting']);
    await site.publishIds('approvals', ['high-approved']);
    await site.expectEffects({ 'high-approved': WRONG_QUOTE, ...each(unapproved, ['save 1900']) });
    await site.run('pulsework workflows cancel quote high-cancelled --yes');
    await site.run('pulsework workflows pause quote high-paused');
    await site.deploy('fixed');

    await pasteBesideTraffic(site, section.block(0));
    await pasteBesideTraffic(site, section.block(0));
    const [, replacement] = await site.paste(section.block(1), { mayFail: true });
    assert.match(replacement!.output, /Kept.*unfinished/s);
    await site.expectEffects({ 'high-waiting': ['save 1900', 'save 1000'], 'high-paused': ['save 1900'] });
    await site.run('pulsework workflows unpause quote high-paused');
    await site.untilStatus('quote', 'high-paused', 'cancelled');
    // The repeat cancels the sample again, which must go on waiting for its return.
    await site.paste(section.block(1), { mayFail: true });
    await site.expectEffects({ ...each(unapproved, ['save 1900', 'save 1000']), 'high-sample': ['save 1900'] });
    await site.run('pulsework workflows signal quote high-sample returned');
    await site.untilStatus('quote', 'high-sample', 'cancelled');
    if (section.says('Let those runs end, and repeat the command')) await site.paste(section.block(1));
    await site.expectEffects({ 'high-sample': ['save 1900', 'refund', 'save 1000'] });
    section.requireWarning('Unpause paused runs first', section.block(1));
    section.requireWarning('start a deleted or cancelled workflow again', section.block(1));
    section.requireWarning('If the workflows charge or ship, do not run that command', section.block(1));

    await site.paste(section.block(2));
    // A repeat finds nothing to run, and exits with 1.
    await site.paste(section.block(2), { mayFail: true });
    await site.expectEffects({ 'high-approved': [...WRONG_QUOTE, ...RIGHT_QUOTE] });
    await site.publishIds('approvals', ['high-waiting', 'high-paused', 'right-waiting']);
    const repaired = {
      ...each(['high-waiting', 'high-paused'], ['save 1900', ...RIGHT_QUOTE]),
      'high-approved': [...WRONG_QUOTE, ...RIGHT_QUOTE],
      'right-waiting': RIGHT_QUOTE,
    };
    await site.expectEffects(repaired);
    await site.paste(section.block(1), { mayFail: true });
    await site.auditHealthyWork();
    await site.expectEffects(repaired);
  },
};

export const wrongKeys: Drill = {
  title: 'a replay by key and the commands that it prints replace only the listed quotes',
  sections: ['Reprocess only the wrong keys'],
  service,
  async run(site) {
    const block = site.section('Reprocess only the wrong keys').block(0);
    await deployBadRelease(site, 'quote');
    keepOrdering(site, 'approvals', RIGHT_QUOTE);
    const quotes = ['high-1', 'high-2', 'high-unlisted'];
    await site.publishIds('orders', quotes);
    await site.publishIds('approvals', quotes);
    await site.expectEffects(each(quotes, WRONG_QUOTE));
    await site.deploy('fixed');

    await site.run(String.raw`printf 'high-1\r\nhigh-2\r\n' > wrong-keys.txt`);
    const results = await site.pasteTwice(block);
    const replacement = nextCommandOf(results.at(-1)!.output);
    const approvals = nextCommandOf(await site.run(`${replacement} --yes 2>&1`));
    await site.run(`${approvals} --yes`);
    for (const command of [replacement, approvals]) {
      assert.match(await site.run(`${command} --yes 2>&1`, { mayFail: true }), /No message ran/);
    }
    await site.auditHealthyWork();
    await site.expectEffects({
      ...each(['high-1', 'high-2'], [...WRONG_QUOTE, ...RIGHT_QUOTE]),
      'high-unlisted': WRONG_QUOTE,
    });
  },
};

export const reusedIds: Drill = {
  title: 'with idReuse, an empty list of keys reruns nothing, and each paste reruns the listed keys',
  sections: ['Reprocess only the wrong keys'],
  service,
  async run(site) {
    const section = site.section('Reprocess only the wrong keys');
    await deployBadRelease(site, 'label');
    site.keepBusy({ send: (id) => site.publishIds('orders', [id]), effects: ['print 1000'] });
    await site.publishIds('orders', ['high-1']);
    await site.untilStatus('label', 'high-1', 'completed');
    await site.deploy('fixed');

    await site.run('touch wrong-keys.txt');
    await site.paste(section.block(0));
    await untilPricesAreRead(site, 'label', 'marker-1');
    await site.expectEffects({ 'high-1': ['print 1900'] });

    await site.run('echo high-1 > wrong-keys.txt');
    await site.paste(section.block(0));
    await site.expectEffects({ 'high-1': ['print 1900', 'print 1000'] });
    await site.untilStatus('label', 'high-1', 'completed');
    await site.paste(section.block(0));
    await site.expectEffects({ 'high-1': ['print 1900', 'print 1000', 'print 1000'] });
    section.requireWarning('With `idReuse`, each command runs their workflows again', section.block(0));
  },
};

export const unpaidOrders: Drill = {
  title: 'unpaid orders are charged the right price once, also after a rollback or a slow compensation',
  sections: ['Correct orders that are still unpaid'],
  service,
  async run(site) {
    const section = site.section('Correct orders that are still unpaid');
    const variables = { SINCE: await deployBadRelease(site, 'checkout') };
    keepOrdering(site, 'payments', ['reserve', 'charge 1000']);
    const unpaid = ['high-paying', 'high-slow', 'high-later', 'right-1'];
    await site.publishIds('orders', [...unpaid, 'high-paid']);
    await site.publishIds('payments', ['high-paid']);
    await site.expectEffects({ ...each(unpaid, ['reserve']), 'high-paid': ['reserve', 'charge 1900'] });
    await site.run('pulsework workflows pause checkout');
    await site.deploy('fixed');

    const resumesFirst = section.says('unpause it, because a paused run cannot be replaced');
    if (resumesFirst) await site.run('pulsework workflows unpause checkout');
    await site.pasteTwice(section.block(0));
    await site.publishIds('payments', ['high-paying', 'high-slow', 'right-1']);
    await site.pasteTwice(section.block(1), { variables });
    const allowRelease = site.ledger.disturb('release', 'fails', ['high-slow']);
    const [, replacement] = await site.paste(section.block(2), { variables, mayFail: true });
    assert.match(replacement!.output, /Kept.*unfinished/s);
    allowRelease();
    if (!resumesFirst) await site.run('pulsework workflows unpause checkout');
    await site.untilStatus('checkout', 'high-slow', 'cancelled');
    if (section.says('let those runs end, and repeat the second command')) {
      await site.paste(section.block(2), { variables });
    }

    await site.pasteTwice(section.block(3));
    await site.publishIds('payments', ['high-later']);
    const repaired = {
      ...each(['high-paying', 'high-slow', 'high-later'], ['reserve', 'release', 'reserve', 'charge 1000']),
      'right-1': ['reserve', 'charge 1000'],
      'high-paid': ['reserve', 'charge 1900'],
    };
    await site.expectEffects(repaired);
    // The list of keys is stale by now, and names paid orders.
    await site.paste(section.block(2), { variables, mayFail: true });
    await site.auditHealthyWork();
    await site.expectEffects(repaired);
  },
};
