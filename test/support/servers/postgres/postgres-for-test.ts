// A PostgreSQL for a test of the Pulsar project, whose global set-up starts none.
import { onTestFinished, type TestContext } from 'vitest';
import { PostgresServer, postgresMissing } from './postgres-server.js';
import { requirePostgres } from './required-postgres.js';

/** POSTGRES_URL, or the URL of a server that stops with the test. */
export async function postgresUrlForTest(skip: TestContext['skip']): Promise<string> {
  const given = process.env['POSTGRES_URL'];
  if (given) return given;
  const missing = postgresMissing();
  requirePostgres(missing);
  skip(missing !== undefined, missing);
  const server = await PostgresServer.start();
  onTestFinished(() => server.stop());
  return server.url;
}
