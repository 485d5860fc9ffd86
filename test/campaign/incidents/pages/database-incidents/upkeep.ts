// The database is up, but a table is locked or has grown too large.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { seconds } from 'pulsework';
import type { Drill } from '../../drill.js';
import { each } from '../../numbered.js';
import type { Site } from '../../site.js';
import { complete, openShop, order, orderAndPay, service, SHIPPED, untilCaughtUp } from '../restore/shop.js';

/** Shows that a command has reached the workflows' database. Autovacuum has counters of its own. */
function untilCounted(site: Site, counter: 'vacuum_count' | 'analyze_count', count: number): Promise<void> {
  const sql = `SELECT FROM pg_stat_user_tables WHERE relid = 'pulsework.workflow'::regclass AND ${counter} = ${count}`;
  return site.until(`a ${counter} of ${count}`, async () => (await site.sql(sql)).length === 1);
}

export const lockedTable: Drill = {
  title: 'status names a lock, and the orders continue once its transaction has ended',
  sections: ['The database is slow'],
  service,
  async run(site) {
    const section = site.section('The database is slow');
    const healthy = await openShop(site);
    await complete(site, ['old-1']);
    const session = new pg.Client({ connectionString: site.servers.databaseUrl }).on('error', () => undefined);
    await session.connect();
    site.atEnd(() => session.end());
    const { rows } = await session.query<{ pid: number }>('SELECT pg_backend_pid() AS pid');
    await session.query('BEGIN; LOCK pulsework.workflow');
    await orderAndPay(site, ['old-2']);

    await site.until('a status that names the lock', async () => {
      await sleep(seconds(10));
      return /\block(ed)?\b/.test(await site.run('pulsework status', { mayFail: true }));
    });
    await site.expectEffects({ 'old-2': [] });
    if (section.says('End the transaction that holds the lock')) {
      await site.sql(`SELECT pg_terminate_backend(${rows[0]!.pid})`);
    }
    await site.expectEffects({ 'old-2': SHIPPED });
    await site.pasteTwice(section.block(0));

    await untilCounted(site, 'vacuum_count', 2);
    await untilCounted(site, 'analyze_count', 2);
    await healthy.audit();
    await site.expectEffects(each(['old-1', 'old-2'], SHIPPED));
  },
};

export const largeTables: Drill = {
  title: 'delete-all spares unfinished and newer runs, and a duplicate start repeats a deleted one',
  sections: ['Free a full disk'],
  service,
  async run(site) {
    const section = site.section('Free a full disk');
    const healthy = await openShop(site);
    const repairShipping = site.ledger.disturb('ship', 'fails', ['old-retrying']);
    await complete(site, ['old-deleted']);
    await order(site, ['old-waiting', 'old-paused', 'old-retrying']);
    await site.run('pulsework workflows pause checkout old-paused');
    await site.publishIds('payments', ['old-paused', 'old-retrying']);
    await untilCaughtUp(site);
    const CUTOFF = new Date().toISOString();
    await complete(site, ['old-kept']);

    await site.pasteTwice(section.block(0), { variables: { CUTOFF } });
    await site.pasteTwice(section.block(1));
    assert.equal(await site.statusOf('checkout', 'old-deleted'), undefined);
    await untilCounted(site, 'vacuum_count', 2);

    repairShipping();
    await site.run('pulsework workflows unpause checkout old-paused');
    await site.publishIds('payments', ['old-waiting']);
    await complete(site, ['old-kept', 'old-deleted']);
    await healthy.audit();
    await site.expectEffects({
      ...each(['old-waiting', 'old-paused', 'old-retrying', 'old-kept'], SHIPPED),
      'old-deleted': [...SHIPPED, ...SHIPPED],
    });
    section.requireWarning('a duplicate of its start message runs it again', section.block(0));
  },
};
