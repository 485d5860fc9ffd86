// Untidy handlers and steps on Pulsar and PostgreSQL.
import { wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { untidyPostgres } from '../../support/fixtures/untidy-postgres.js';
import { runUntidyShop } from '../../support/fixtures/untidy-shop.js';
import { postgresUrlForTest } from '../../support/servers/postgres/postgres-for-test.js';
import { PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';

test('three workers store each write of untidy code once, through timeouts and restarts', async ({ pulsar, skip }) => {
  const postgres = new PostgresPlace(await postgresUrlForTest(skip));
  onTestFinished(() => postgres.end());
  const prefix = pulsar.newTopic('untidy');
  const pools = Array.from({ length: 3 }, () => postgres.newPool());

  const report = await runUntidyShop({
    seed: 4,
    database: untidyPostgres(postgres.schema, pools),
    newTransport: () => wire({ serviceUrl: pulsar.serviceUrl }),
    topics: (name) => `${prefix}-${name}`,
  });

  expect(report).toMatchObject({ kept: [], lost: [], joined: [] });
  expect(report.lateCount).toBeGreaterThan(0);
});
