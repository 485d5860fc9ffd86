// The limits of docs/guides/workflow-limits.md are changed, half rolled out and rolled back.
import { hours, minutes, seconds } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, type WorkflowLimits } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { ids, running, startFleet } from './story.js';

const rate = { limit: 100, perMs: minutes(1) };
const perKey = { key: (tenant: string) => tenant, concurrency: 1 };

/** The service that the limits protect. An export takes an hour. */
function exportService() {
  const active = new Set<string>();
  const finished: string[] = [];
  const exporter = (version: number, limits?: WorkflowLimits<string>) =>
    defineWorkflow({
      name: 'export',
      version,
      input: z.string(),
      limits,
      async run(flow) {
        await flow.step('open', () => void active.add(flow.id));
        await flow.sleep('work', hours(1));
        await flow.step('close', () => void (active.delete(flow.id) && finished.push(flow.id)));
      },
    });
  return { active, finished, exporter };
}

async function start(fleet: TestFleet, prefix: string, count: number, tenant?: string) {
  for (const id of ids(prefix, count)) await fleet.workflows.start('export', { id, input: tenant ?? id });
  await fleet.advanceBy(seconds(10));
}

it.each<[string, WorkflowLimits<string> | undefined, WorkflowLimits<string>]>([
  ['a rate', { rate }, { rate, concurrency: 3 }],
  ['no limit', undefined, { concurrency: 3 }],
  ['a higher limit', { concurrency: 50 }, { concurrency: 3 }],
  ['a limit without keys', { concurrency: 50 }, { concurrency: 50, perKey: { ...perKey, concurrency: 3 } }],
])('a new limit counts the exports that began under %s', async (_, before, after) => {
  const { active, finished, exporter } = exportService();
  const fleet = await startFleet(running(exporter(1, before)));
  await start(fleet, 'old', 4, 'acme');
  await fleet.advanceBy(minutes(5));
  await fleet.deploy(running(exporter(1, after)));
  await start(fleet, 'new', 5, 'acme');
  expect([...active].toSorted()).toEqual(ids('old', 4));
  await fleet.advanceBy(hours(1));
  expect([...active].toSorted()).toEqual(ids('new', 3));
  await fleet.advanceBy(hours(2));

  expect(finished).toHaveLength(9);
});

it('a new limit per tenant applies to the exports that already wait', async () => {
  const { active, finished, exporter } = exportService();
  const fleet = await startFleet(running(exporter(1, { concurrency: 2 })));
  await start(fleet, 'old', 5, 'acme');
  await fleet.deploy(running(exporter(1, { concurrency: 2, perKey })));
  await fleet.advanceBy(minutes(70));
  expect(active.size).toBe(1);
  await fleet.advanceBy(hours(3));

  expect(finished).toHaveLength(5);
});

it.each([undefined, { concurrency: 50 }])(
  'workers with the limits %j respect the limit of a half deployed version',
  async (old) => {
    const { active, finished, exporter } = exportService();
    const fleet = await startFleet(running(exporter(1, old)));
    await fleet.deploy(running(exporter(1, old), exporter(2, { concurrency: 2 })), { workers: 1 });
    const client = await fleet.connectClient([exporter(2)]);
    for (const id of ids('new', 6)) await client.start('export', { id, input: id });
    for (let round = 0; round < 5; round++) {
      await fleet.advanceBy(minutes(31));
      await fleet.restart();
      expect(active.size).toBe(2);
    }
    await fleet.advanceBy(hours(1));

    expect(finished).toHaveLength(6);
  },
);

it('after a rollback other tenants proceed, and the stranded exports keep their keys and queue again later', async () => {
  const { active, finished, exporter } = exportService();
  const good = exporter(1, { concurrency: 3, rate, perKey });
  const bad = running(good, exporter(2, { concurrency: 2, rate, perKey }));
  const fleet = await startFleet(bad);
  await start(fleet, 'new', 12);
  await fleet.deploy(running(good));
  await start(fleet, 'same-tenant', 1, 'new-001');
  await start(fleet, 'old', 3);
  await fleet.advanceBy(minutes(65));
  expect([...active].toSorted()).toEqual([...ids('new', 2), ...ids('old', 3)]);
  await fleet.deploy(bad);
  await fleet.advanceBy(minutes(5));
  expect(finished).toEqual([]);
  await fleet.advanceBy(hours(8));

  expect(finished).toHaveLength(16);
});

it('purging an export frees its slot and its key', async () => {
  const { active, exporter } = exportService();
  const fleet = await startFleet(running(exporter(1, { concurrency: 1, perKey })));
  await start(fleet, 'job', 2, 'acme');
  await fleet.workflows.purge('export', 'job-001');
  await fleet.advanceBy(seconds(15));

  expect(active).toContain('job-002');
});

it('after the rollback of a patch, an export that took the patch gives up its slot', async () => {
  const { active, exporter } = exportService();
  const limits = { concurrency: 1 };
  const patched = defineWorkflow({
    name: 'export',
    version: 1,
    input: z.string(),
    limits,
    patches: { current: ['delay'] },
    run: async (flow) => flow.patched('delay') && flow.sleep('delay', minutes(5)),
  });
  const fleet = await startFleet(running(patched));
  await start(fleet, 'new', 1);
  await fleet.deploy(running(exporter(1, limits)));
  await start(fleet, 'old', 1);
  await fleet.advanceBy(minutes(8));

  expect([...active]).toEqual(['old-001']);
});
