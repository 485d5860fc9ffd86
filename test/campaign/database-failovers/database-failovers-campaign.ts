// A synchronous standby is cut off under load, and is later promoted without the primary's last commits.
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { minutes, seconds } from 'pulsework';
import { scattered } from '../../support/seeded.js';
import { postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { ReplicatedPostgres } from '../../support/servers/postgres/replicated-postgres.js';
import type { Campaign } from '../campaign.js';
import { POOL_SIZE, PROCESSES, Shop } from './shop.js';

/** The seconds from the cut to the promotion. Twenty consecutive seeds use each of them. */
const GAPS_S = [1, 3, 6, 9, 12, 14, 15, 16, 18, 21, 25, 29, 31, 34, 38, 42, 46, 50, 55, 60];
const RECOVERY_LIMIT_MS = minutes(3);
/** A pool with its three extra connections, and as many abandoned ones. */
const MAX_CONNECTIONS = PROCESSES * 2 * (POOL_SIZE + 3);
const totals = { failovers: 0, confirmed: 0, connections: 0 };

export const databaseFailoversCampaign: Campaign = {
  name: 'database-failovers',
  says: 'a synchronous standby is cut off for 1 to 60 s and then promoted: nothing that was confirmed is lost',
  defaultRuns: GAPS_S.length,
  atOnce: 5,
  runLimitMs: minutes(8),
  setUp: () => Promise.resolve(postgresMissing()),
  summary: () =>
    `${totals.failovers} failovers, ${totals.confirmed} confirmed calls, at most ${totals.connections} connections`,
  async run(seed) {
    const gapS = GAPS_S[seed % GAPS_S.length]!;
    const servers = await ReplicatedPostgres.start();
    const shop = new Shop(servers.url);
    try {
      await shop.open();
      const problems = await failOverUnderLoad(servers, shop, seconds(gapS), scattered(seed));
      return problems.map((problem) => `after a gap of ${gapS} s, ${problem}`);
    } finally {
      await shop.close();
      await servers.stop();
    }
  },
};

async function failOverUnderLoad(
  servers: ReplicatedPostgres,
  shop: Shop,
  gapMs: number,
  random: () => number,
): Promise<string[]> {
  const warmUpMs = seconds(4 + 2 * random());
  const stop = new AbortController();
  const load = makeCalls(shop, random, stop.signal);
  let connections: number;
  try {
    await sleep(warmUpMs);
    await servers.cutOffStandby();
    await sleep(gapMs);
    connections = await countConnections(servers.url);
    await servers.failOver();
    await sleep(seconds(3));
  } finally {
    stop.abort();
    await load;
  }
  const problems = await lastingProblems(shop);
  if (connections > MAX_CONNECTIONS) problems.push(`${connections} connections were open on the primary`);
  for (const [call, ids] of Object.entries(shop.confirmed)) {
    totals.confirmed += ids.size;
    if (ids.size === 0) problems.push(`no ${call} was confirmed`);
  }
  totals.failovers += 1;
  totals.connections = Math.max(totals.connections, connections);
  return problems;
}

/** A call that fails has promised nothing. */
async function makeCalls(shop: Shop, random: () => number, stopped: AbortSignal): Promise<void> {
  const calls: Promise<unknown>[] = [];
  for (let n = 0, ended = 0; !stopped.aborted; n++) {
    const round = [shop.pay(`payment-${n}`), shop.startOrder(`order-${n}`)];
    // Orders end at half the rate at which they start, so that some from before the cut are left to end in the gap.
    const id = `order-${ended}`;
    if (n % 2 === 1 && shop.confirmed.start.has(id)) {
      round.push(shop.endOrder(id, ended++ % 3 === 0 ? 'cancellation' : 'signal'));
    }
    calls.push(Promise.allSettled(round));
    await sleep(200 + 400 * random());
  }
  await Promise.all(calls);
}

async function lastingProblems(shop: Shop): Promise<string[]> {
  const endMs = Date.now() + RECOVERY_LIMIT_MS;
  for (;;) {
    const problems = await shop.problems().catch((error: unknown) => [`the check failed with ${String(error)}`]);
    if (problems.length === 0) return [];
    if (Date.now() > endMs) return [...problems, ...shop.stalls()];
    await sleep(seconds(5));
  }
}

async function countConnections(connectionString: string): Promise<number> {
  const client = new pg.Client({ connectionString });
  await client.connect();
  const { rows } = await client.query(`SELECT FROM pg_stat_activity WHERE backend_type = 'client backend'`);
  await client.end();
  return rows.length;
}
