// The SQL of the fairness guide's shared limit, on a server whose durable commits never finish.
import pg from 'pg';
import { expect, it, onTestFinished } from 'vitest';
import { sectionOf } from '../architecture/markdown.js';
import { PostgresServer, postgresMissing } from '../support/servers/postgres/postgres-server.js';

it("the guide's shared limit reserves turns without waiting for the standby", async ({ skip }) => {
  skip(postgresMissing() !== undefined, postgresMissing());
  const guide = sectionOf('docs/guides/handlers/tenants.md', "Share a provider's limit");
  const createTable = /CREATE TABLE rate_limits[^`]+/.exec(guide)![0];
  const reserve = /const RESERVE = `([^`]+)`/.exec(guide)![1]!;
  const server = await PostgresServer.start({ synchronous_standby_names: 'absent' });
  onTestFinished(() => server.stop());
  const pool = new pg.Pool({ connectionString: server.url, max: 1, query_timeout: 15_000 });
  onTestFinished(() => pool.end());
  await pool.query(`SET LOCAL synchronous_commit = off; ${createTable} UPDATE rate_limits SET per_second = 0.001`);
  const nextTurnMs = async () => (await pool.query<{ ms: number }>(reserve, ['crm'])).rows[0]!.ms;

  const turnsMs = [await nextTurnMs(), await nextTurnMs()];

  expect(turnsMs.map((ms) => Math.round(ms / 1e6))).toEqual([1, 2]);
  expect((await pool.query('SHOW synchronous_commit')).rows).toEqual([{ synchronous_commit: 'on' }]);
});
