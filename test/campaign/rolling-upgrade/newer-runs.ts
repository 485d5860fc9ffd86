// Finds the runs that the last release cannot continue, as the rollback steps of docs/upgrading.md do.
import type pg from 'pg';
import { formatOfEntry } from '../../../src/core/records/workflow-journal.js';
import { postgresWorkflowStore } from '../../../src/postgres.js';
import type { Place } from './workload.js';

const HIGHEST_FORMAT_OF_LAST_RELEASE = 7;

/** Returns a violation for each unfinished run with a newer journal format. */
export async function findNewerRuns(pool: pg.Pool, place: Place): Promise<string[]> {
  const { rows } = await pool.query<{ name: string; id: string }>(
    `SELECT name, id FROM ${place.name}.workflow WHERE status IN ('running', 'stuck', 'blocked')`,
  );
  const store = postgresWorkflowStore({ pool, schema: place.name });
  const violations: string[] = [];
  await store.open();
  for (const key of rows) {
    const journal = (await store.read(key))?.journal ?? [];
    if (journal.some((entry) => formatOfEntry(entry) > HIGHEST_FORMAT_OF_LAST_RELEASE)) {
      violations.push(`workflow ${key.name} ${key.id} has a newer format, and has not ended`);
    }
  }
  await store.close();
  return violations;
}
