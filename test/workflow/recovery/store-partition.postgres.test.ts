// A worker loses PostgreSQL during a step, and reconnects after another worker has taken over.
import { postgresWorkflowStore } from 'pulsework/postgres';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { PARTITIONS, expectNoOlderWrites } from '../../support/workflow/partition-cases.js';

for (const [partition, comesBack] of PARTITIONS) {
  test(`writes under an old lease epoch are rejected after a network partition (mode: ${partition}, reconnects ${comesBack})`, async ({
    postgres,
  }) => {
    const newStore = () => postgresWorkflowStore({ pool: postgres.newPool(), schema: postgres.schema });
    await expectNoOlderWrites(partition, comesBack, newStore);
  });
}
