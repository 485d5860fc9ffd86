// Callers and workers survive a crash and restart of the PostgreSQL server.
import { postgresWorkflowStore } from 'pulsework/postgres';
import { expect, test } from 'vitest';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { Fleet, eventually } from '../../support/workflow/every-store.js';
import { NO_SCANS, define, gate } from '../../support/workflow/fleet-tools.js';

const IDS = ['a', 'b', 'c', 'd'];

test(
  'result() resolves on every worker after a server restart, and no step repeats',
  { timeout: 180_000 },
  async ({ onTestFinished, skip }) => {
    const missing = postgresMissing();
    skip(missing !== undefined, missing);
    const server = await PostgresServer.start();
    onTestFinished(() => server.stop());
    const place = new PostgresPlace(server.url);
    const work = gate();
    const runs: string[] = [];
    const job = define('job', (flow) => flow.step('work', () => (runs.push(flow.id), work.opened.then(() => flow.id))));

    await new Fleet(() => postgresWorkflowStore({ pool: place.newPool({ max: 3 }) })).run(async (fleet) => {
      const workers = [await fleet.worker([job], NO_SCANS), await fleet.worker([job], NO_SCANS)] as const;
      const results = () =>
        Promise.all(workers.flatMap(({ workflows }) => IDS.map((id) => workflows.handle(job, id).result())));
      await Promise.all(IDS.map((id) => workers[0].workflows.start(job, { id, input: 0 })));
      await eventually(() => runs).toHaveLength(IDS.length);
      const askedBefore = results();
      const warningsBefore = fleet.logs.length;
      await server.crash();
      const askedDuring = results();
      work.open();
      await eventually(() => fleet.allLogs).toContain('reading workflow events failed');
      expect(fleet.logs.length).toBeGreaterThan(warningsBefore);
      await server.recover();

      expect(await askedBefore).toEqual([...IDS, ...IDS]);
      expect(await askedDuring).toEqual([...IDS, ...IDS]);
      expect(runs.toSorted()).toEqual(IDS);
    });
  },
);
