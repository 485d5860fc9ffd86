// The limits of docs/guides/workflows/workflow-triggers.md are changed, half rolled out and rolled back.
import { hours, minutes, seconds } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, type WorkflowLimits } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { ids, running, startFleet } from '../support/story.js';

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
        await flow.step('close', () => {
          if (active.delete(flow.id)) finished.push(flow.id);
        });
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

it.each<[string, WorkflowLimits<string>]>([
  ['concurrency', { concurrency: 3 }],
  ['perKey', { perKey: { ...perKey, concurrency: 3 } }],
])('a %s limit that only version 2 has counts the exports of version 1', async (_, limits) => {
  const { active, finished, exporter } = exportService();
  const fleet = await startFleet(running(exporter(1)));
  await start(fleet, 'old', 2, 'acme');
  await fleet.advanceBy(minutes(5));
  await fleet.deploy(running(exporter(1), exporter(2, limits)));
  await start(fleet, 'new', 2, 'acme');
  const oldClient = await fleet.connectClient([exporter(1)]);
  await oldClient.start('export', { id: 'late', input: 'acme' });
  await fleet.advanceBy(minutes(1));
  expect([...active].toSorted()).toEqual(['new-001', ...ids('old', 2)]);
  await fleet.advanceBy(minutes(56));
  expect([...active].toSorted()).toEqual(['late', ...ids('new', 2)]);
  await fleet.advanceBy(hours(1));

  expect(finished).toHaveLength(5);
});

it.each([
  ['the same version', 1, 0],
  ['the same version, ahead of a new export', 1, 1],
  ['version 2', 2, 0],
  ['version 2, ahead of a new export', 2, 1],
])('the queued exports of a tenant wait for its running one under a new perKey in %s', async (_, version, added) => {
  const { active, finished, exporter } = exportService();
  const before = exporter(1, { concurrency: 2 });
  const fleet = await startFleet(running(before));
  await start(fleet, 'other', 1);
  await fleet.advanceBy(minutes(30));
  await start(fleet, 'old', 3, 'acme');
  await fleet.deploy(running(...(version === 1 ? [] : [before]), exporter(version, { concurrency: 2, perKey })));
  await start(fleet, 'new', added, 'acme');
  await fleet.advanceBy(minutes(35));
  const order = [...ids('old', 3), ...ids('new', added)];
  for (const id of order) {
    expect([...active]).toEqual([id]);
    await fleet.advanceBy(hours(1));
  }

  expect(finished).toEqual(['other-001', ...order]);
});

it('an export of version 1 is not blocked by a key function that cannot read its input', async () => {
  const { finished, exporter } = exportService();
  const second = defineWorkflow({
    name: 'export',
    version: 2,
    input: z.object({ tenant: z.string() }),
    limits: { concurrency: 1, perKey: { key: ({ tenant }) => tenant, concurrency: 1 } },
    run: async () => {},
  });
  const fleet = await startFleet(running(exporter(1), second));
  const oldClient = await fleet.connectClient([exporter(1)]);
  for (const id of ids('old', 2)) await oldClient.start('export', { id, input: 'acme' });
  await fleet.advanceBy(minutes(65));
  expect(finished).toEqual(ids('old', 1));
  await fleet.advanceBy(hours(1));

  expect(finished).toEqual(ids('old', 2));
});

it('an export that has begun does not queue behind the others when a limit is added', async () => {
  const { finished, exporter } = exportService();
  const fleet = await startFleet(running(exporter(1)));
  await start(fleet, 'early', 1);
  await fleet.advanceBy(minutes(30));
  await start(fleet, 'late', 3);
  await fleet.deploy(running(exporter(1, { concurrency: 2 })));
  await fleet.advanceBy(minutes(31));

  expect(finished).toEqual(['early-001']);
});

it.each<[string, number, WorkflowLimits<string> | undefined, WorkflowLimits<string>]>([
  ['concurrency', 1, undefined, { concurrency: 3 }],
  ['perKey', 1, undefined, { perKey: { ...perKey, concurrency: 3 } }],
  ['concurrency of version 2', 2, undefined, { concurrency: 3 }],
  ['perKey of version 2', 2, { rate }, { rate, perKey: { ...perKey, concurrency: 3 } }],
])('a %s that is switched off and on again counts the exports that began meanwhile', async (_, version, off, on) => {
  const { active, finished, exporter } = exportService();
  const limited = running(...(version === 1 ? [] : [exporter(1, off)]), exporter(version, on));
  const fleet = await startFleet(limited);
  await start(fleet, 'first', 1, 'acme');
  await fleet.deploy(running(exporter(1, off)));
  await fleet.advanceBy(minutes(1));
  await start(fleet, 'unlimited', 2, 'acme');
  await fleet.deploy(limited);
  await start(fleet, 'new', 3, 'acme');
  expect([...active].toSorted()).toEqual(['first-001', ...ids('unlimited', 2)]);
  await fleet.advanceBy(minutes(130));

  expect(finished).toHaveLength(6);
});

const ADDED_LIMITS: [string, number, WorkflowLimits<string>][] = [
  ['concurrency', 1, { concurrency: 2 }],
  ['perKey', 1, { perKey: { ...perKey, concurrency: 2 } }],
  ['concurrency of version 2', 2, { concurrency: 2 }],
  ['perKey of version 2', 2, { perKey: { ...perKey, concurrency: 2 } }],
];

it.each(ADDED_LIMITS.slice(1))(
  'the queue of a new %s waits for the exports that old workers began late in the rollout',
  async (_, version, limits) => {
    const { active, finished, exporter } = exportService();
    // Workers that scan this rarely do not learn the limits that others have for their own version.
    const scanIntervalMs = version === 1 ? minutes(3) : undefined;
    const fleet = await startFleet({ workflows: { ...running(exporter(1)).workflows, scanIntervalMs } });
    const limited = running(...(version === 1 ? [] : [exporter(1)]), exporter(version, limits));
    await fleet.deploy(limited, { workers: 1 });
    for (const id of ids('new', 4)) await fleet.worker(1).workflows.start('export', { id, input: 'acme' });
    await fleet.advanceBy(minutes(8));
    for (const id of ids('late', 2)) await fleet.worker(2).workflows.start('export', { id, input: 'acme' });
    await fleet.settled();
    await fleet.deploy(limited);
    expect([...active].toSorted()).toEqual([...ids('late', 2), ...ids('new', 2)]);
    await fleet.advanceBy(minutes(55));
    expect([...active].toSorted()).toEqual(ids('late', 2));
    await fleet.advanceBy(minutes(130));

    expect(finished).toHaveLength(6);
  },
);

describe.each(ADDED_LIMITS)('a new %s', (_, version, limits) => {
  it.each(['rolled out', 'stopped halfway', 'rolled back'])('finishes each export once when %s', async (course) => {
    const { active, finished, exporter } = exportService();
    const before = running(exporter(1));
    const after = running(...(version === 1 ? [] : [exporter(1)]), exporter(version, limits));
    const fleet = await startFleet(before);
    await start(fleet, 'old', 2, 'acme');
    await fleet.deploy(after, { workers: 1 });
    for (const id of ids('new', 3)) await fleet.worker(1).workflows.start('export', { id, input: 'acme' });
    await fleet.advanceBy(minutes(5));
    expect([...active].toSorted()).toEqual(ids('old', 2));
    if (course !== 'stopped halfway') await fleet.deploy(course === 'rolled out' ? after : before);
    await fleet.advanceBy(hours(1));
    if (course === 'rolled back' && version === 2) await fleet.deploy(after, { workers: 1 });
    await fleet.advanceBy(minutes(125));

    expect(finished.toSorted()).toEqual([...ids('new', 3), ...ids('old', 2)]);
  });
});

it('exports that began before a rate was added use none of it', async () => {
  const { active, finished, exporter } = exportService();
  const fleet = await startFleet(running(exporter(1)));
  await start(fleet, 'old', 5);
  await fleet.deploy(running(exporter(1, { rate: { limit: 1, perMs: hours(1) } })));
  await fleet.advanceBy(minutes(61));
  await start(fleet, 'new', 2);

  expect(finished).toHaveLength(5);
  expect([...active]).toEqual(['new-001']);
});
