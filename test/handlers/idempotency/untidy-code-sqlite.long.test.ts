// Generated handlers, steps and compensations that leave writes behind, use libraries' transactions and catch errors.
import { systemClock } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { expect, it } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { sqliteDrivers } from '../../support/fixtures/metadata-places.js';
import { runUntidyShop } from '../../support/fixtures/untidy-shop.js';
import { untidySqlite } from '../../support/fixtures/untidy-sqlite.js';

it.for(Object.entries(sqliteDrivers))('only the writes of committed runs are stored (%s)', async ([, Database]) => {
  const broker = new EmbeddedBroker({ clock: systemClock });

  const report = await runUntidyShop({
    seed: 1,
    database: untidySqlite(Database, closedAfterTest(new Database(':memory:'))),
    newTransport: () => embedded({ broker }),
  });

  expect(report).toMatchObject({ kept: [], lost: [] });
  expect(report.lateCount).toBeGreaterThan(0);
});
