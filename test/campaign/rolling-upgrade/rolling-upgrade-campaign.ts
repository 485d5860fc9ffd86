// `rolling-upgrade`: from the last release to this checkout and back, with real processes on Pulsar and PostgreSQL.
import { randomUUID } from 'node:crypto';
import process from 'node:process';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { PulsarAdmin } from '../../support/servers/real-pulsar/pulsar-admin.js';
import { startPulsar, type RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';
import { hasCommit, withReleasedBundle } from '../../support/workflow/released-package.js';
import type { Campaign } from '../campaign.js';
import type { Deposit } from './check-deposits.js';
import { runUpgrade } from './upgrade-run.js';

const {
  PULSAR_URL: givenPulsarUrl = '',
  PULSAR_ADMIN_URL: givenAdminUrl = '',
  POSTGRES_URL: givenPostgresUrl = '',
} = process.env;
const totals = { orders: 0, inFlight: 0, fanOuts: 0, outboxMessages: 0, quotes: 0 };
const sagaTotals = { retried: 0, markedDone: 0, atUpgrade: 0, atRollback: 0 };
const allDeposits: Deposit[] = [];
let postgres: PostgresServer | undefined;
let pulsar: RealPulsar | undefined;

export const rollingUpgradeCampaign: Campaign = {
  name: 'rolling-upgrade',
  says: 'upgrades three workers from the last release and rolls them back; no effect is lost, and every workflow ends',
  defaultRuns: 4,
  runLimitMs: 900_000,
  atOnce: 2,
  async setUp() {
    if (!hasCommit(LAST_RELEASE)) return `this clone does not contain commit ${LAST_RELEASE}`;
    if (givenPulsarUrl !== '' && givenAdminUrl === '') return 'set PULSAR_ADMIN_URL together with PULSAR_URL';
    const missing =
      (givenPostgresUrl === '' ? postgresMissing() : undefined) ??
      (givenPulsarUrl === '' ? await missingTools() : undefined);
    if (missing !== undefined) return missing;
    if (givenPostgresUrl === '') postgres = await PostgresServer.start();
    if (givenPulsarUrl === '') pulsar = await startPulsar({ memoryMb: 512 });
    return undefined;
  },
  async run(seed) {
    const name = `upgrade_${randomUUID().slice(0, 8)}`;
    const place = {
      pulsarUrl: pulsar?.serviceUrl ?? givenPulsarUrl,
      postgresUrl: postgres?.url ?? givenPostgresUrl,
      namespace: `public/${name}`,
      name,
    };
    await new PulsarAdmin(pulsar?.adminUrl ?? givenAdminUrl).createNamespace(place.namespace);
    const { orders, inFlight, load, deposits, quotes, sagas, violations } = await withReleasedBundle(
      LAST_RELEASE,
      (url) => runUpgrade(seed, place, url),
    );
    totals.orders += orders;
    totals.inFlight += inFlight;
    totals.fanOuts += load.fanOuts;
    totals.outboxMessages += load.outboxMessages;
    sagaTotals.retried += sagas.retried;
    sagaTotals.markedDone += sagas.markedDone;
    sagaTotals.atUpgrade += sagas.atUpgrade;
    sagaTotals.atRollback += sagas.atRollback;
    allDeposits.push(...deposits);
    totals.quotes += quotes.length;
    return violations;
  },
  summary() {
    const count = (which: (deposit: Deposit) => boolean) => allDeposits.filter(which).length;
    const remote = [
      `${count(({ hasReceipt }) => hasReceipt)} with a receipt`,
      `${count(({ hasAskedAgain }) => hasAskedAgain)} asked again`,
      `${count(({ keptKeys }) => keptKeys.length > 0)} kept their charge with a warning`,
    ];
    const { retried, markedDone, atUpgrade, atRollback } = sagaTotals;
    return [
      `${totals.orders} orders, ${totals.fanOuts} fan-outs, ${totals.outboxMessages} outbox messages`,
      `${totals.inFlight} workflows in flight when the rollback ended`,
      `${allDeposits.length} cancelled remote steps: ${remote.join(', ')}`,
      `${totals.quotes} paused runs`,
      `${retried} retried runs: ${atUpgrade} in flight at the upgrade, ${atRollback} at the rollback`,
      `${markedDone} refunds marked as done`,
    ].join('; ');
  },
  async tearDown() {
    await postgres?.stop();
    await pulsar?.stop();
  },
};
