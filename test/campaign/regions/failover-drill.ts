// Under steady traffic, east is lost with its workers and its database. The shop fails over to west, and later back.
import { setTimeout as sleep } from 'node:timers/promises';
import { seconds } from 'pulsework';
import { audit, rowsOf } from './audit.js';
import { Guide } from '../drills/guide.js';
import { standbyCommands } from './guide.js';
import { listTopics, readTopic } from '../drills/cluster.js';
import { isReplicated, waitForSubscription } from './regions.js';
import { isStolen } from './shop.js';
import type { DrillResult, Site } from './site.js';
import { until } from '../drills/until.js';

/** The failover refers to the guide to restores. No message of the drill is a day old. */
const resetCommands = (tenant: string): string[] =>
  new Guide('database-incidents.md', tenant).commandsOf('Reset the cursors for a large window', { AGE: '1d' });

/** With an even seed, the database's replica is further behind than the standby cluster. With an odd one, it is ahead. */
export async function failoverDrill(site: Site, seed: number): Promise<DrillResult> {
  const { east, west, bank, operator, traffic } = site;
  await prepare(site);
  await until('a retried order', async () => (await rowsOf(site, 'orders')).some((id) => id.startsWith('locked')));

  const rowsBefore = await loseEast(site, seed % 2 === 0);
  const confirmed = [...traffic.confirmedOrders];
  const inWest = new Set((await readTopic(west, site.fullName('orders'))).map(({ orderId }) => orderId));
  const rowsAfter = await failOver(site);
  await until('the end of the backlog in west', async () => {
    const rows = new Set(await rowsOf(site, 'orders'));
    const hasNewOrder = [...rows].some((id) => !confirmed.includes(id));
    return hasNewOrder && [...inWest].every((id) => isStolen(id) || rows.has(id));
  });

  await failBack(site);
  await sleep(seconds(10));
  await traffic.finish();
  const problems = await audit(site, [east]);
  await operator.require(['doctor', '--strict'], east);
  const unreplicated = confirmed.filter((id) => !inWest.has(id)).length;
  if (unreplicated === 0) problems.push('every order was replicated before the crash');
  if (rowsBefore === rowsAfter) problems.push('the replica lacked no row');
  const counts = {
    failovers: 1,
    'confirmed orders': traffic.confirmedOrders.size,
    'orders not replicated at a crash': unreplicated,
    'rows missing from a promoted replica': rowsBefore - rowsAfter,
    'steps repeated with a new idempotency key': bank.subjectByStepKey.size - bank.subjectByKey.size,
  };
  return { counts, problems };
}

async function prepare({ east, west, tenant, database, operator, traffic }: Site): Promise<void> {
  await database.addReplica();
  await operator.follow(standbyCommands(tenant), east);
  const { code, text } = await operator.run(['doctor', '--strict'], west);
  if (
    code === 0 ||
    !text.includes('has no subscription "billing" in this cluster') ||
    !text.includes('has no retention')
  ) {
    throw new Error(`doctor did not find that west is not ready:\n${text}`);
  }
  await operator.follow(standbyCommands(tenant), west);
  traffic.moveTo(east);
  await traffic.publish('prices', 'tea', 100);
  await operator.startWorkers(east);
  traffic.start();
}

/** @returns the number of rows that the primary had */
async function loseEast(site: Site, isReplicaFirst: boolean): Promise<number> {
  const { east, link, database, operator, bank } = site;
  const cuts = [() => database.cutOffReplica(), async () => link.lose()];
  for (const cut of isReplicaFirst ? cuts : cuts.toReversed()) {
    await cut();
    // Some orders are then placed, paid and charged behind the cut.
    const charges = bank.subjectByKey.size;
    await until('more charges after a cut', () => bank.subjectByKey.size >= charges + 20);
  }
  const rows = await rowsOf(site, 'orders');
  await Promise.all([east.broker.kill(), operator.stopWorkers('SIGKILL'), database.crashPrimary()]);
  link.heal();
  return rows.length;
}

/** @returns the number of rows that the replica had */
async function failOver(site: Site): Promise<number> {
  const { west, tenant, database, operator, traffic } = site;
  await database.promoteReplica();
  const rows = await rowsOf(site, 'orders');
  await operator.follow(resetCommands(tenant), west);
  await operator.startWorkers(west);
  traffic.moveTo(west);
  return rows.length;
}

async function failBack({ east, west, tenant, database, operator, traffic }: Site): Promise<void> {
  // The workers are behind when the orders arrive that only east had.
  await database.withOrdersLocked(async () => {
    await east.broker.restart();
    await database.addReplica();
    traffic.moveTo(east);
    for (const region of [east, west]) {
      for (const topic of await listTopics(region, `${tenant}/shop`)) {
        await until(`the replication of ${topic} from ${region.name}`, () => isReplicated(region, topic));
      }
    }
  });
  const resets = resetCommands(tenant)
    .join('\n')
    .matchAll(/reset-cursor (\S+) --subscription (\S+)/g);
  for (const [, topic, subscription] of resets) await waitForSubscription(west, topic!, subscription!);
  await operator.stopWorkers('SIGTERM');
  await database.waitForReplica();
  await Promise.all([database.cutOffReplica(), database.crashPrimary()]);
  await database.promoteReplica();
  await operator.startWorkers(east);
}
