// What one drill owns besides the clusters: a tenant, the database, the bank, the workers and the producers.
import { scattered } from '../../support/seeded.js';
import { Bank } from '../drills/bank.js';
import { Database } from '../drills/database.js';
import { Operator } from '../drills/operator.js';
import { createTenant, type Regions } from './regions.js';
import { openShop } from './shop.js';
import { Traffic } from './traffic.js';

export interface Site extends Regions {
  readonly tenant: string;
  readonly database: Database;
  readonly bank: Bank;
  readonly operator: Operator;
  readonly traffic: Traffic;
  readonly fullName: (topic: string) => string;
}

/** The counts that a drill adds to the campaign's summary, and what did not hold. */
export interface DrillResult {
  readonly counts: Readonly<Record<string, number>>;
  readonly problems: readonly string[];
}

export async function withSite(
  regions: Regions,
  { seed, isReplicated }: { readonly seed: number; readonly isReplicated: boolean },
  drill: (site: Site) => Promise<DrillResult>,
): Promise<DrillResult> {
  const tenant = await createTenant(regions, isReplicated);
  const [database, bank] = await Promise.all([Database.start(), Bank.start()]);
  const settings = { tenant, databaseUrl: database.url, bankUrl: bank.url, hasKeylessHandler: !isReplicated };
  const operator = new Operator({
    configFile: new URL('pulsework.config.ts', import.meta.url),
    settings,
    // The move adds a handler without a key, against the guide's advice. `doctor --strict` rightly fails for it.
    open: (command) => openShop({ ...settings, hasKeylessHandler: !isReplicated && command !== 'doctor' }),
  });
  const traffic = new Traffic(`${tenant}/shop`, scattered(seed));
  const fullName = (topic: string): string => `persistent://${tenant}/shop/${topic}`;
  try {
    await operator.require(['migrate'], regions.east);
    const { counts, problems } = await drill({ ...regions, tenant, database, bank, operator, traffic, fullName }).catch(
      (error: unknown): DrillResult => ({ counts: {}, problems: [String(error)] }),
    );
    return { counts, problems: operator.withLogs(problems) };
  } finally {
    await operator.stopWorkers('SIGKILL');
    await Promise.allSettled([traffic.close(), database.stop()]);
    bank.stop();
  }
}
