// A database is down, and comes back with all its writes.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { minutes, seconds } from 'pulsework';
import { PostgresServer } from '../../../../support/servers/postgres/postgres-server.js';
import type { Drill } from '../../drill.js';
import { each } from '../../numbered.js';
import type { Block } from '../../page.js';
import type { Site } from '../../site.js';
import { connectClient, expectInvoices, openShop, order, orderAndPay, service, SHIPPED } from '../restore/shop.js';

const DOWN = 'The database is down';
const AFTER = 'After the outage';
/** The interval of the shop's schedule. */
const TICK_MS = seconds(10);
/** A schedule skips only the ticks that are more than a minute late. */
const OUTAGE_MS = minutes(1) + 2 * TICK_MS;
const TICK = /nightly@(\S+Z)/g;

/** The block with a command, in a section to which the page links. */
function linkedBlock(site: Site, page: string, heading: string, command: string): Block {
  const block = site.section(heading, page).commandBlocks.find(({ code }) => code.includes(command));
  assert(block, `"${heading}" has no block with "${command}"`);
  return block;
}

/** The id of each tick from the first to the last that a text names. */
function ticksBetween(text: string): string[] {
  const times = [...text.matchAll(TICK)].map(([, time]) => Date.parse(time!));
  const firstMs = Math.min(...times);
  const count = (Math.max(...times) - firstMs) / TICK_MS + 1;
  return Array.from({ length: count }, (_, index) => `nightly@${new Date(firstMs + index * TICK_MS).toISOString()}`);
}

/** Step 6. It runs the first command that the step names. @returns the ticks that it has started */
async function startMissingTicks(site: Site): Promise<string[]> {
  const [, command] = /^6\. .*?`(pulsework [^`]+)`/m.exec(site.section(AFTER).text)!;
  const listed = await site.run(command!);
  const missing = ticksBetween(listed).filter((id) => !listed.includes(id));
  const start = linkedBlock(site, 'late-workflows', 'A scheduled run is missing', 'workflows start');
  for (const id of missing) await site.paste(start, { names: { 'nightly@2030-01-01T17:00:00.000Z': id } });
  return missing;
}

export const storesDown: Drill = {
  title:
    'after a crash of the database, a queued start and the repeated calls take effect, and each missed tick is found',
  sections: [DOWN, AFTER],
  service,
  owns: ['database'],
  async run(site) {
    const database = site.servers.database!;
    const reports = () => site.ledger.effects.filter(({ action }) => action === 'report').map(({ id }) => id);
    site.env['RELEASE'] = 'ticks';
    const healthy = await openShop(site);
    const client = await connectClient(site);
    await order(site, ['cancelled']);
    await site.until('two ticks', () => reports().length >= 2);

    await database.crash();
    const outage = sleep(OUTAGE_MS);
    const [handler, workflows] = await site.paste(site.section(DOWN).block(0), { mayFail: true });
    assert.equal(handler!.code, 0);
    assert.notEqual(workflows!.code, 0);
    await site.publishIds('bills', ['bill']);
    await client.start('checkout', { id: 'direct', input: 'direct' });
    const pay = () => client.signal('checkout', 'direct', 'paid', 'direct', { eventId: 'payment' });
    const cancel = () => client.cancel('checkout', 'cancelled', { eventId: 'cancellation' });
    await Promise.all([pay, cancel].map((call) => assert.rejects(call, { code: 'STORE_UNREACHABLE' })));
    await outage;
    await database.recover();
    if (site.section(DOWN).says('repeat it with the same `eventId`')) await Promise.all([pay(), cancel()]);
    const reportsBefore = reports().length;

    await site.paste(site.section(AFTER).block(0));
    await site.untilStatus('checkout', 'cancelled', 'cancelled');
    await site.until('the next ticks', () => reports().length >= reportsBefore + 2);
    const due = ticksBetween(reports().join(' '));
    const started = await startMissingTicks(site);

    await healthy.audit();
    await site.expectEffects({ ...each(due, ['report']), direct: SHIPPED, cancelled: [], bill: ['charge'] });
    await expectInvoices(site, [...healthy.ids, 'cancelled']);
    assert(started.length > 0, 'the outage missed no tick');
  },
};

export const ownQueriesFail: Drill = {
  title: "a pause saves the attempts of the shop's own queries, and the earlier failures are repaired once",
  sections: [DOWN, AFTER],
  service,
  async run(site) {
    const after = site.section(AFTER);
    const stock = await PostgresServer.start();
    site.atEnd(() => stock.stop());
    site.env['STOCK_URL'] = stock.url;
    const SINCE = new Date().toISOString();
    const healthy = await openShop(site);

    await stock.crash();
    await site.publishIds('bills', ['early-bill']);
    await site.publishIds('orders', ['stock-early']);
    await site.untilLetters('bills', 'billing', 1);
    await site.untilStatus('checkout', 'stock-early', 'failed');
    await site.pasteTwice(site.section(DOWN).block(0));
    await site.publishIds('bills', ['late-bill']);
    await orderAndPay(site, ['stock-late']);
    await site.untilStatus('checkout', 'stock-late', 'running');
    // Without the pause, both would use up their attempts in this time.
    await sleep(seconds(3));
    await stock.recover();

    await site.pasteTwice(after.block(0));
    await site.expectEffects({ 'late-bill': ['charge'], 'stock-late': SHIPPED, 'early-bill': [], 'stock-early': [] });

    if (after.says('[Redrive the messages]')) {
      const redrive = linkedBlock(site, 'dead-letters', 'Redrive dead letters', 'redrive');
      await site.pasteTwice(redrive, { names: { ' --fingerprint "$FINGERPRINT"': '' } });
    }
    if (after.says('[retry the failed ones]')) {
      const retry = linkedBlock(site, 'repair-workflows', 'Retry failed workflows', 'retry-all');
      const variables = { SINCE, UNTIL: new Date().toISOString() };
      await site.pasteTwice(retry, { names: { ingest: 'checkout' }, variables });
    }
    await site.publishIds('payments', ['stock-early']);
    await healthy.audit();
    await site.expectEffects({
      ...each(['early-bill', 'late-bill'], ['charge']),
      ...each(['stock-early', 'stock-late'], SHIPPED),
    });
  },
};
