// One run: starts three workers, injects the faults one after the other, and checks progress and results.
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { minutes, seconds } from 'pulsework';
import { SilentProxy } from '../../support/servers/postgres/silent-proxy.js';
import { FaultyProxy } from '../../support/servers/real-pulsar/faulty-proxy.js';
import { inject, victimOf, type Fault } from './faults.js';
import { Shop } from './shop.js';
import { Worker } from './worker.js';
import { WORKERS, trueTime } from './workload.js';

const PROGRESS_LIMIT_MS = seconds(60);
/** For starting, and for finishing the backlog at the end. */
const SETTLE_LIMIT_MS = minutes(3);
const ABANDONED_TRANSACTIONS = `SELECT FROM pg_stat_activity WHERE application_name = $1
  AND state = 'idle in transaction' AND state_change < now() - interval '60 s'`;

export interface RunSettings {
  readonly faults: readonly Fault[];
  readonly program: readonly string[];
  readonly postgresUrl: string;
  readonly serviceUrl: string;
  readonly namespace: string;
  readonly schema: string;
  readonly logFolder: string;
}

export interface Totals {
  orders: number;
  ticks: number;
  /** For each fault that the healthy workers recovered from, how long that took. */
  readonly recoveries: { readonly kind: Fault['kind']; readonly tookMs: number }[];
}

export async function runFaults(settings: RunSettings, totals: Totals): Promise<readonly string[]> {
  const { faults, program, postgresUrl, serviceUrl, namespace, schema, logFolder } = settings;
  const database = new pg.Pool({ connectionString: postgresUrl });
  const charges = async (): Promise<number[]> =>
    (await database.query<{ n: number }>(`SELECT n FROM ${schema}_app.charge`)).rows.map(({ n }) => n);
  const note = (text: string): void =>
    appendFileSync(join(logFolder, 'faults.log'), `${new Date().toISOString()} ${text}\n`);
  const shop = new Shop();
  const workers: Worker[] = [];

  /** What `expected` and the fleet have yet to do for orders and ticks that come after this call. */
  const progressOf = (expected: readonly Worker[]): (() => string[]) => {
    const first = shop.placed;
    const sinceMs = trueTime();
    return () => [
      ...expected.flatMap(({ name, newest, exitStatus }) => [
        ...(exitStatus === null ? [] : [`${name} exited with ${exitStatus}`]),
        ...(newest.handler < first ? [`${name} handled no new message`] : []),
        ...(newest.step < first ? [`${name} ran no new step`] : []),
      ]),
      ...(Math.max(...shop.receipts) < first ? ['the outbox published nothing new'] : []),
      ...(Math.max(...shop.shipments.keys()) < first ? ['no new workflow finished'] : []),
      ...(Math.max(...shop.ticks.keys()) < sinceMs ? ['no new tick ran'] : []),
    ];
  };

  const survive = async (fault: Fault): Promise<string[]> => {
    const victim = victimOf(fault, workers);
    const restore = await inject(fault, victim, workers);
    const startedMs = trueTime();
    const subject = `${fault.kind} (${victim.name}, ${String(fault.statement)})`;
    note(subject);
    const healthy = workers.filter((worker) => restore === undefined || worker !== victim);
    const stalled = await waitUntilNone(progressOf(healthy), PROGRESS_LIMIT_MS);
    if (stalled.length > 0) return [`60 s after ${subject}: ${stalled.join(', ')}`];
    totals.recoveries.push({ kind: fault.kind, tookMs: trueTime() - startedMs });
    note(`progress after ${Math.round(trueTime() - startedMs)} ms`);
    if (fault.kind === 'skew' && !victim.hasLogged('clock skew')) {
      return [`${victim.name} did not report its clock skew`];
    }
    if (restore === undefined) return [];
    await sleep(Math.max(0, startedMs + fault.durationMs - trueTime()));
    restore();
    note('restored');
    const notBack = await waitUntilNone(progressOf(workers), PROGRESS_LIMIT_MS);
    return notBack.length > 0 ? [`60 s after the end of ${subject}: ${notBack.join(', ')}`] : [];
  };

  try {
    await database.query(`CREATE SCHEMA ${schema}_app; CREATE TABLE ${schema}_app.charge (n integer)`);
    await shop.open(serviceUrl, namespace);
    for (let index = 0; index < WORKERS; index++) {
      // A running clock slows down instead of jumping back, so only a worker that starts behind is behind.
      const isBehind = index === WORKERS - 1 && faults.some(({ kind }) => kind === 'skew');
      const env = {
        PULSAR_URL: serviceUrl,
        PULSEWORK_NAMESPACE: namespace,
        PGAPPNAME: schema,
        SCHEMA: schema,
        SETS_SCHEDULE: String(index === 0),
        SKEW_MS: String(isBehind ? -minutes(3) : 0),
      };
      const brokerRoute = await FaultyProxy.start({ targetPort: Number(new URL(serviceUrl).port) });
      const routes = { proxy: await SilentProxy.start(postgresUrl), brokerRoute };
      workers.push(new Worker(`worker-${index}`, program, routes, env, logFolder));
    }
    const starting = (): string[] =>
      workers.filter((worker) => !worker.hasLogged('workflows started')).map(({ name }) => `${name} did not start`);
    let violations = await waitUntilNone(starting, SETTLE_LIMIT_MS);
    if (violations.length > 0) return violations;
    shop.startOrdering();
    violations = await waitUntilNone(progressOf(workers), SETTLE_LIMIT_MS);
    for (const fault of faults) if (violations.length === 0) violations = await survive(fault);
    await shop.stopOrdering();
    const endedMs = trueTime();
    if (violations.length === 0) {
      violations = await waitUntilNone(async () => shop.missing(await charges(), endedMs), SETTLE_LIMIT_MS);
    }
    if (violations.length === 0) {
      const codes = await Promise.all(workers.map((worker) => worker.stop('SIGTERM')));
      violations = codes.flatMap((code, index) => (code === 0 ? [] : `worker-${index} shut down with ${String(code)}`));
    }
    totals.orders += shop.placed;
    totals.ticks += shop.ticks.size;
    const { rows: abandoned } = await database.query(ABANDONED_TRANSACTIONS, [schema]);
    if (abandoned.length > 0) violations.push(`${abandoned.length} transactions of lost workers still hold locks`);
    return [...violations, ...shop.wrong(await charges())];
  } finally {
    await Promise.all(
      workers.map((worker) =>
        worker.stop('SIGKILL').then(() => Promise.all([worker.proxy.close(), worker.brokerRoute.close()])),
      ),
    );
    await shop.close();
    await database.end();
  }
}

/** Polls until there are no problems. @returns those that remain after `limitMs` */
async function waitUntilNone(problems: () => string[] | Promise<string[]>, limitMs: number): Promise<string[]> {
  const untilMs = trueTime() + limitMs;
  for (;;) {
    const found = await problems();
    if (found.length === 0 || trueTime() > untilMs) return found;
    await sleep(500);
  }
}
