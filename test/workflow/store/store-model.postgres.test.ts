import { postgresWorkflowStore } from 'pulsework/postgres';
import { expectSameAnswersAsMemory } from '../../conformance/workflow-store-walk.js';
import { test } from '../../support/servers/postgres/postgres-test.js';

test.for([1, 2, 3, 4])(
  'the PostgreSQL workflow store answers random calls as the memory store does (seed %i)',
  (seed, { postgres }) =>
    expectSameAnswersAsMemory(postgresWorkflowStore({ pool: postgres.pool, schema: postgres.schema }), seed),
);
