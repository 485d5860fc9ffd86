// Shifts the time that PostgreSQL reports to one pool. For a worker, that is the opposite shift of its own clock.
import type pg from 'pg';
import type { PostgresPlace } from './postgres-test.js';

export async function poolWithServerClock(postgres: PostgresPlace, shiftMs: number): Promise<pg.Pool> {
  const { schema } = postgres;
  await postgres.pool
    .query(`CREATE SCHEMA IF NOT EXISTS ${schema}; CREATE FUNCTION ${schema}.clock_timestamp() RETURNS timestamptz
    LANGUAGE sql AS $$ SELECT pg_catalog.clock_timestamp() + interval '${shiftMs} ms' $$`);
  return postgres.newPool({ options: `-c search_path=${schema},pg_catalog` });
}
