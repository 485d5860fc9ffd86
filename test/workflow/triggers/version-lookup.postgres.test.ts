// Before each trigger message, a worker looks for newer versions of the workflow. PostgreSQL plans that search each time.
import { expect, onTestFinished } from 'vitest';
import { postgresWorkflowStore } from '../../../src/postgres.js';
import { triggerControllersOf, triggerRecordKey } from '../../../src/workflow/triggers/trigger-forwarding.js';
import { WorkflowRecords } from '../../../src/workflow/storage/workflow-records.js';
import { nodesOf, openExplainingPool } from '../../campaign/query-plans/explaining-pool.js';
import { test } from '../../support/servers/postgres/postgres-test.js';

test('the search for newer versions finds them with one scan', async ({ postgres: { url, schema } }) => {
  const { pool, takePlans } = openExplainingPool(url);
  const store = postgresWorkflowStore({ pool, schema });
  onTestFinished(() => store.close().then(() => pool.end()));
  await store.open();
  const controllers = triggerControllersOf(WorkflowRecords.of(store, { clock: { now: () => 1_000 } }));
  for (const version of [2, 3]) {
    await controllers.registerForVersion(triggerRecordKey('main', version), version, {
      fingerprints: {},
      idFunctions: {},
    });
  }
  takePlans();

  const records = await controllers.list('main', 1_000);

  const scans = takePlans()
    .flatMap(({ root }) => nodesOf(root))
    .filter((node) => node['Relation Name'] === 'workflow');
  expect(records.map(({ version }) => version)).toEqual([2, 3]);
  expect(scans).toHaveLength(1);
});
