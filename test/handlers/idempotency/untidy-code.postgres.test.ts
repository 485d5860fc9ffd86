// Generated handlers, steps and compensations that leave writes behind, use libraries' transactions and catch errors.
import { systemClock } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { expect } from 'vitest';
import { untidyPostgres } from '../../support/fixtures/untidy-postgres.js';
import { runUntidyShop } from '../../support/fixtures/untidy-shop.js';
import { test } from '../../support/servers/postgres/postgres-test.js';

test.for([1, 2])(
  'only the writes of committed runs are stored, and none joins another transaction (seed %i)',
  async (seed, { postgres }) => {
    const broker = new EmbeddedBroker({ clock: systemClock });

    const report = await runUntidyShop({
      seed,
      database: untidyPostgres(postgres.schema, [postgres.newPool()]),
      newTransport: () => embedded({ broker }),
    });

    expect(report).toMatchObject({ kept: [], lost: [], joined: [] });
    expect(report.lateCount).toBeGreaterThan(0);
  },
);
