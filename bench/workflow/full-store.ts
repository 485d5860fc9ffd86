// Fills a store with SQL, because running a million workflows would take too long. The rows have realistic sizes and
// random keys, but their journals cannot be replayed.
import type pg from 'pg';
import { hours } from '../../src/index.js';

const FINISHED = Number(process.env['PULSEWORK_BENCH_STORED_WORKFLOWS'] ?? 1_000_000);
const SLEEPING = Math.ceil(FINISHED / 10);
/** The journal of a three-step workflow. */
const JOURNAL = { rows: 4, rowBytes: 180 };

/** @param name names both the schema and the workflow */
export async function fillStore(admin: pg.Pool, name: string): Promise<void> {
  const createdMs = `${Date.now() - hours(1)} + n`;
  await admin.query(`INSERT INTO ${name}.workflow
      (key, name, id, beginning, created_ms, version, run, run_started_ms, seed, input, status, waits, ended_ms, wake_ms)
    SELECT '["${name}","' || id || '"]', '${name}', id,
      json_build_object('name', '${name}', 'id', id, 'attributes', '{}'::json, 'createdMs', ms), ms, 1, 1, ms,
      '"0123456789abcd"', '{"steps":3,"stepMs":0}', CASE WHEN sleeps THEN 'running' ELSE 'completed' END, '[]',
      CASE WHEN NOT sleeps THEN ms END, CASE WHEN sleeps THEN ms + ${hours(24)} END
    FROM (SELECT md5(n::text)::uuid AS id, ${createdMs} AS ms, n > ${FINISHED} AS sleeps
      FROM generate_series(1, ${FINISHED + SLEEPING}) n OFFSET 0) generated`);
  await admin.query(`INSERT INTO ${name}.workflow_entry (workflow, entry)
    SELECT 1 + n / ${JOURNAL.rows}, rpad('{}', ${JOURNAL.rowBytes})
    FROM generate_series(0, ${(FINISHED + SLEEPING) * JOURNAL.rows - 1}) n`);
  // Otherwise the server would do this work during the measurement.
  await admin.query(`VACUUM ANALYZE ${name}.workflow, ${name}.workflow_entry`);
  await admin.query('CHECKPOINT');
}
