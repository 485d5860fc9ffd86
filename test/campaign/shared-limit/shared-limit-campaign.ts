// `shared-limit`: three workers run the fairness guide's limit, as it is written there, on Pulsar and PostgreSQL.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import process from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { sectionOf } from '../../architecture/markdown.js';
import { bundledProgram } from '../../support/process/bundled-program.js';
import { ROOT } from '../../support/repository-root.js';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { startPulsar, type RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';
import type { Campaign } from '../campaign.js';
import type { Call, WorkerSettings } from './worker.js';

const COUNT_OF_EACH = 2_500;
const summaries: string[] = [];
let pulsar: RealPulsar | undefined;

function samplesOfGuide(language: string): string[] {
  const section = sectionOf('docs/guides/handlers/tenants.md', "Share a provider's limit");
  return [...section.matchAll(/^```(\w+)\n(.*?)^```$/gms)]
    .filter((match) => match[1] === language)
    .map((match) => match[2]!);
}

function buildWorker(): Promise<readonly string[]> {
  const path = join(ROOT, 'node_modules/.cache/shared-limit/program.ts');
  const recipe = samplesOfGuide('ts')[0]!.replace("'pulsework'", "'../../../src/index.js'");
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(
    path,
    `${recipe}import { runWorker } from '../../../test/campaign/shared-limit/worker.js';\nawait runWorker(sharedLimit);`,
  );
  return bundledProgram(path);
}

async function stop(worker: ChildProcess, signal: NodeJS.Signals): Promise<void> {
  if (worker.kill(signal)) await once(worker, 'exit');
}

async function execute({ url }: PostgresServer, sql: string): Promise<void> {
  const client = new pg.Client(url);
  await client.connect();
  try {
    await client.query(sql);
  } finally {
    await client.end();
  }
}

function peakPerSecond(calls: readonly Call[]): number {
  return Math.max(...calls.map((first) => countBetween(calls, first.atMs, first.atMs + 1000)));
}

function countBetween(calls: readonly Call[], fromMs: number, toMs: number): number {
  return calls.filter(({ atMs }) => atMs >= fromMs && atMs < toMs).length;
}

async function runOn(postgres: PostgresServer, workers: ChildProcess[], seed: number): Promise<string[]> {
  const [createTable, lowerRate] = samplesOfGuide('sql') as [string, string];
  const program = await buildWorker();
  const calls: Call[] = [];
  const place = {
    serviceUrl: pulsar?.serviceUrl ?? process.env['PULSAR_URL']!,
    postgresUrl: postgres.url,
    name: `shared-limit-${process.pid}-${seed}`,
  };
  const start = (createCount = 0) =>
    new Promise<void>((resolve, reject) => {
      const settings = JSON.stringify({ ...place, createCount } satisfies WorkerSettings);
      const worker = spawn(process.execPath, [...program, settings], { stdio: ['ignore', 2, 2, 'ipc'] });
      workers.push(worker);
      worker.on('message', (message: Call | 'ready') => (message === 'ready' ? resolve() : calls.push(message)));
      worker.on('exit', () => reject(new Error('a worker exited during its start')));
    });
  const rateDuring = async (happen: () => Promise<unknown>) => {
    const fromMs = Date.now();
    await happen();
    return (countBetween(calls, fromMs, Infinity) * 1000) / (Date.now() - fromMs);
  };

  await execute(postgres, createTable);
  await Promise.all([start(), start(), start(COUNT_OF_EACH)]);
  const rate = await rateDuring(async () => {
    await sleep(5000);
    await stop(workers.shift()!, 'SIGKILL');
    await start();
    for (let replaced = 0; replaced < 3; replaced++) {
      await sleep(5000);
      await start();
      await stop(workers.shift()!, 'SIGTERM');
    }
  });
  await execute(postgres, lowerRate);
  const loweredRate = await rateDuring(() => sleep(10_000));
  await execute(postgres, lowerRate.replace('20', '50'));
  await postgres.crash();
  const callsBeforeOutage = calls.length;
  await sleep(10_000);
  await postgres.recover();
  const missing = () => 2 * COUNT_OF_EACH - new Set(calls.map(({ id }) => id)).size;
  for (const endMs = Date.now() + 180_000; missing() > 0 && Date.now() < endMs;) await sleep(500);

  const peak = peakPerSecond(calls);
  summaries.push(
    `${rate.toFixed(1)} calls a second, a peak of ${peak}, ${loweredRate.toFixed(1)} after the change to 20`,
  );
  return [
    rate < 49 && `the average was ${rate} calls a second`,
    peak > 55 && `the peak was ${peak} calls a second`,
    Math.abs(loweredRate - 20) > 1 && `a limit of 20 gave ${loweredRate} calls a second`,
    calls.length - callsBeforeOutage < 500 && 'too few calls waited during the outage',
    missing() > 0 && `${missing()} messages and steps made no call in their only attempt`,
  ].filter((violation) => violation !== false);
}

export const sharedLimitCampaign: Campaign = {
  name: 'shared-limit',
  says: 'handlers and steps share 50 calls a second through a kill, a deploy, a changed rate and a database outage',
  defaultRuns: 1,
  runLimitMs: 400_000,
  async setUp() {
    const needsBroker = process.env['PULSAR_URL'] === undefined;
    const missing = postgresMissing() ?? (needsBroker ? await missingTools() : undefined);
    if (missing === undefined && needsBroker) pulsar = await startPulsar();
    return missing;
  },
  async run(seed) {
    const postgres = await PostgresServer.start({ synchronous_commit: 'on' });
    const workers: ChildProcess[] = [];
    try {
      return await runOn(postgres, workers, seed);
    } finally {
      await Promise.all(workers.map((worker) => stop(worker, 'SIGKILL')));
      await postgres.stop();
    }
  },
  summary: () => summaries.join('; '),
  tearDown: async () => pulsar?.stop(),
};
