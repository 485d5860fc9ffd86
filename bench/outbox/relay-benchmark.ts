// Rows per second while the relay drains a backlog from PostgreSQL to a real broker. To compare with another version,
// set PULSEWORK_BENCH_OTHER_BUILD to a built checkout of it.
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { loadEntryPoint, otherBuildProblem, type Build } from '../harness/builds.js';
import { databaseUrl, newSchemaName, prepareDatabase } from '../harness/database.js';
import type { Benchmark, Measurement } from '../harness/variant.js';
import { newTopic } from '../wire/wire-load.js';
import { QUIET, prepareLink, serviceUrlOf } from '../worker/setup.js';

const ROWS = 50_000;
const KEYS = 1_000;
/** A round ends after this long, or when the backlog is empty. */
const ROUND_MS = 5_000;

export const relayBenchmarks: readonly Benchmark[] = [0, 1].map((eachWayMs) => ({
  name: `outbox/${eachWayMs}ms`,
  processes: 1,
  rounds: 3,
  prepare: async () => (await prepareDatabase()) ?? prepareLink(eachWayMs),
  variants: [
    {
      name: 'other build',
      warmUpRounds: 1,
      unavailable: otherBuildProblem,
      measure: () => drainBacklog('other build', eachWayMs),
    },
    { name: 'relay', warmUpRounds: 3, baseline: 'other build', measure: () => drainBacklog('this build', eachWayMs) },
  ],
}));

async function drainBacklog(build: Build, eachWayMs: number): Promise<Measurement> {
  const { Runtime, topic } = await loadEntryPoint('index', build);
  const { postgresOutbox } = await loadEntryPoint('postgres', build);
  const { wire } = await loadEntryPoint('wire', build);
  const pool = new pg.Pool({ connectionString: databaseUrl() });
  const schema = newSchemaName();
  const outbox = postgresOutbox({ pool, schema });
  await outbox.open();
  const orders = topic(newTopic());
  const messages = Array.from({ length: KEYS }, (_, n) => orders.message('x'.repeat(190), { key: `key-${n}` }));
  const client = await pool.connect();
  await client.query('BEGIN');
  for (let added = 0; added < ROWS; added += KEYS) await outbox.add(client, ...messages);
  await client.query('COMMIT');
  await client.query(`ANALYZE ${schema}.outbox`);
  client.release();

  const transport = wire({ serviceUrl: serviceUrlOf(eachWayMs) });
  const runtime = await Runtime.start({ transport, handlers: [], outbox, logger: QUIET });
  const relayed = (): number => runtime.outboxHealth()?.relayed ?? 0;
  const startedMs = performance.now();
  while (relayed() < ROWS && performance.now() - startedMs < ROUND_MS) await sleep(10);
  const nanoseconds = ((performance.now() - startedMs) * 1e6) / relayed();
  await runtime.drain();
  await pool.query(`DROP SCHEMA ${schema} CASCADE`);
  await pool.end();
  return { 'ns/message': nanoseconds };
}
