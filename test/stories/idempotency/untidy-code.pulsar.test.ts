// The guard of the guide's samples on Pulsar and PostgreSQL.
import { wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { runUntidyShop } from '../../support/fixtures/untidy-shop.js';
import { postgresUrlForTest } from '../../support/servers/postgres/postgres-for-test.js';
import { PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';

test('three workers store each write of untidy code once, through timeouts and restarts', async ({ pulsar, skip }) => {
  const postgres = new PostgresPlace(await postgresUrlForTest(skip));
  onTestFinished(() => postgres.end());
  const prefix = pulsar.newTopic('untidy');

  const report = await runUntidyShop({
    seed: 4,
    workerCount: 3,
    guardTransactions: true,
    schema: postgres.schema,
    newPool: () => postgres.newPool(),
    newTransport: () => wire({ serviceUrl: pulsar.serviceUrl }),
    topics: (name) => `${prefix}-${name}`,
  });

  expect(report).toMatchObject({ kept: [], lost: [], joined: [] });
  expect(report.lateCount).toBeGreaterThan(0);
});
