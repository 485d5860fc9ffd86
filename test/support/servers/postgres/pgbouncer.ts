// A real PgBouncer in front of the test server. It stops when the test or this process ends.
import { onTestFinished } from 'vitest';
import { launchPgBouncer, pgbouncerProblem } from './pgbouncer-process.js';
import { requirePostgres } from './required-postgres.js';

export function pgbouncerMissing(): string | undefined {
  const missing = pgbouncerProblem();
  if (missing !== undefined) requirePostgres(missing);
  return missing;
}

/** @param settings lines for the `[pgbouncer]` section. @returns the URL of the pooler */
export function startPgBouncer(serverUrl: string, settings: string): Promise<string> {
  return launchPgBouncer(serverUrl, settings, onTestFinished);
}
