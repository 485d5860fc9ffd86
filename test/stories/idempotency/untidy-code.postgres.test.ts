// Untidy handlers and steps behind PgBouncer, whose sessions change with each transaction.
import { systemClock } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { expect } from 'vitest';
import { untidyPostgres } from '../../support/fixtures/untidy-postgres.js';
import { runUntidyShop } from '../../support/fixtures/untidy-shop.js';
import { pgbouncerMissing, startPgBouncer } from '../../support/servers/postgres/pgbouncer.js';
import { test } from '../../support/servers/postgres/postgres-test.js';

test('three workers behind PgBouncer store each write of untidy code once, through timeouts and restarts', async ({
  postgres,
  skip,
}) => {
  const missing = pgbouncerMissing();
  skip(missing !== undefined, missing);
  const connectionString = await startPgBouncer(postgres.url, 'pool_mode = transaction\ndefault_pool_size = 20');
  const broker = new EmbeddedBroker({ clock: systemClock });
  const pools = Array.from({ length: 3 }, () => postgres.newPool({ connectionString }));

  const report = await runUntidyShop({
    seed: 3,
    database: untidyPostgres(postgres.schema, pools),
    newTransport: () => embedded({ broker }),
  });

  expect(report).toMatchObject({ kept: [], lost: [], joined: [] });
  expect(report.lateCount).toBeGreaterThan(0);
});
