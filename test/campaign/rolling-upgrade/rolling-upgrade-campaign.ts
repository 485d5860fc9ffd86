// `rolling-upgrade`: from a release to this checkout and back, with real processes on Pulsar and PostgreSQL.
import { randomUUID } from 'node:crypto';
import process from 'node:process';
import { COMMIT_BY_VERSION } from '../../compat/stored-data.js';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { PulsarAdmin } from '../../support/servers/real-pulsar/pulsar-admin.js';
import { startPulsar, type RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';
import { hasCommit, withReleasedBundle } from '../../support/workflow/released-package.js';
import type { Campaign } from '../campaign.js';
import type { Deposit } from './check-deposits.js';
import type { EndedQuote } from './check-quotes.js';
import { runUpgrade } from './upgrade-run.js';

/** The releases from 1.1.0 on. The newest comes first, and is the default. */
const RELEASE_BY_VERSION = Object.fromEntries(Object.entries(COMMIT_BY_VERSION).slice(3).toReversed());
const VERSIONS = Object.keys(COMMIT_BY_VERSION);
const {
  PULSAR_URL: givenPulsarUrl = '',
  PULSAR_ADMIN_URL: givenAdminUrl = '',
  POSTGRES_URL: givenPostgresUrl = '',
} = process.env;
const totals = { orders: 0, inFlight: 0, waiting: 0, fanOuts: 0, outboxMessages: 0 };
const sagaTotals = { retried: 0, markedDone: 0, atUpgrade: 0, atRollback: 0 };
const allDeposits: Deposit[] = [];
const allQuotes: EndedQuote[] = [];
let postgres: PostgresServer | undefined;
let pulsar: RealPulsar | undefined;

export const rollingUpgradeCampaign: Campaign = {
  name: 'rolling-upgrade',
  says: 'upgrades three workers from a release and rolls them back; no effect is lost, and every workflow ends',
  defaultRuns: 4,
  runLimitMs: 900_000,
  atOnce: 2,
  choices: { from: Object.keys(RELEASE_BY_VERSION) },
  async setUp({ from = '' }) {
    const release = RELEASE_BY_VERSION[from]!;
    if (!hasCommit(release)) return `this clone does not contain commit ${release}`;
    if (givenPulsarUrl !== '' && givenAdminUrl === '') return 'set PULSAR_ADMIN_URL together with PULSAR_URL';
    const missing =
      (givenPostgresUrl === '' ? postgresMissing() : undefined) ??
      (givenPulsarUrl === '' ? await missingTools() : undefined);
    if (missing !== undefined) return missing;
    if (givenPostgresUrl === '') postgres = await PostgresServer.start();
    if (givenPulsarUrl === '') pulsar = await startPulsar({ memoryMb: 512 });
    return undefined;
  },
  async run(seed, _minutes, { from = '' }) {
    const name = `upgrade_${randomUUID().slice(0, 8)}`;
    const place = {
      pulsarUrl: pulsar?.serviceUrl ?? givenPulsarUrl,
      postgresUrl: postgres?.url ?? givenPostgresUrl,
      namespace: `public/${name}`,
      name,
      hasDelivery: from !== '1.1.0',
      hasDeposits: from !== '1.1.0' && from !== '1.2.0',
      hasQuotes: !['1.1.0', '1.2.0', '1.3.0'].includes(from),
      releaseSkipsPatches: from === '1.4.0',
      hasLoad: !['1.1.0', '1.2.0', '1.3.0', '1.4.0'].includes(from),
      hasSagas: VERSIONS.indexOf(from) >= VERSIONS.indexOf('1.8.0'),
    };
    await new PulsarAdmin(pulsar?.adminUrl ?? givenAdminUrl).createNamespace(place.namespace);
    const { orders, inFlight, load, deposits, waiting, quotes, sagas, violations } = await withReleasedBundle(
      RELEASE_BY_VERSION[from]!,
      (url) => runUpgrade(seed, place, url),
    );
    totals.orders += orders;
    totals.inFlight += inFlight;
    totals.waiting += waiting;
    totals.fanOuts += load.fanOuts;
    totals.outboxMessages += load.outboxMessages;
    sagaTotals.retried += sagas.retried;
    sagaTotals.markedDone += sagas.markedDone;
    sagaTotals.atUpgrade += sagas.atUpgrade;
    sagaTotals.atRollback += sagas.atRollback;
    allDeposits.push(...deposits);
    allQuotes.push(...quotes);
    return violations;
  },
  summary() {
    const count = (which: (deposit: Deposit) => boolean) => allDeposits.filter(which).length;
    const load = totals.fanOuts === 0 ? '' : `${totals.fanOuts} fan-outs, ${totals.outboxMessages} outbox messages, `;
    const orders = `${totals.orders} orders, ${load}${totals.inFlight} workflows in flight when the rollback ended`;
    if (allDeposits.length === 0) return orders;
    const remote = [
      `${count(({ hasReceipt }) => hasReceipt)} with a receipt`,
      `${count(({ hasAskedAgain }) => hasAskedAgain)} asked again`,
      `${totals.waiting} waited for an upgraded worker`,
      `${count(({ keptKeys }) => keptKeys.length > 0)} kept their charge with a warning`,
    ];
    const deposits = `${orders}; ${allDeposits.length} cancelled remote steps: ${remote.join(', ')}`;
    if (allQuotes.length === 0) return deposits;
    const patched = allQuotes.filter(({ hasLivePatch }) => hasLivePatch).length;
    const mixed = allQuotes.filter((quote) => !quote.wasPausedByRelease && quote.wasSkippedByRelease).length;
    const quotes = `${deposits}; ${allQuotes.length} paused runs: ${patched} took the live patch, ${mixed} were paused by the checkout and had it skipped by the release`;
    const { retried, markedDone, atUpgrade, atRollback } = sagaTotals;
    if (retried === 0) return quotes;
    return `${quotes}; ${retried} retried runs: ${atUpgrade} in flight at the upgrade, ${atRollback} at the rollback; ${markedDone} refunds marked as done`;
  },
  async tearDown() {
    await postgres?.stop();
    await pulsar?.stop();
  },
};
