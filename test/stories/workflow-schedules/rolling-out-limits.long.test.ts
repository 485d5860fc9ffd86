// docs/guides/workflows/workflow-triggers.md, "Limit concurrency and rate": two releases of one version disagree about a limit.
import { hours, minutes, seconds } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, type WorkflowLimits } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { sampleSize } from '../../support/sample.js';
import { ids, outage, running, startFleet } from '../support/story.js';

type Limits = WorkflowLimits<string> | undefined;

const EXPORTS = ids('export', 6);
const perTenant = (concurrency: number) => ({ key: (tenant: string) => tenant, concurrency });
const hourly = (limit: number) => ({ limit, perMs: hours(1) });

/** An export runs until it receives `done`. */
function exportService() {
  const begun: string[] = [];
  const exporter = (limits: Limits) =>
    defineWorkflow({
      name: 'export',
      version: 1,
      input: z.string(),
      limits,
      async run(flow) {
        await flow.step('open', () => void begun.push(flow.id));
        await flow.signal('done');
      },
    });
  return { begun, release: (limits: Limits) => running(exporter(limits)) };
}

/** Each worker starts two exports. */
async function startEverywhere(fleet: TestFleet) {
  for (const [index, id] of EXPORTS.entries()) {
    await fleet.worker(3 - (index % 3)).workflows.start('export', { id, input: 'acme' });
    await fleet.advanceBy(seconds(1));
  }
  await fleet.advanceBy(seconds(10));
}

const LOOSE_AND_STRICT: [string, Limits, Limits][] = [
  ['concurrency and none', undefined, { concurrency: 2 }],
  ['rate and none', undefined, { rate: hourly(2) }],
  ['perKey and none', undefined, { perKey: perTenant(2) }],
  ['two values of concurrency', { concurrency: 50 }, { concurrency: 2 }],
  ['two rates', { rate: { limit: 1, perMs: seconds(1) } }, { rate: hourly(2) }],
  ['two values of perKey', { perKey: perTenant(50) }, { perKey: perTenant(2) }],
  ['concurrency with and without perKey', { concurrency: 50 }, { concurrency: 50, perKey: perTenant(2) }],
  ['perKey with and without concurrency', { perKey: perTenant(50) }, { concurrency: 2, perKey: perTenant(50) }],
];

describe.each(LOOSE_AND_STRICT.slice(0, sampleSize(3, Infinity)))('releases with %s', (_, loose, strict) => {
  const pickUpMs = minutes(strict?.perKey?.concurrency === 2 ? 11 : 2);

  it('apply the stricter limit from its first worker on, until it is rolled back', async () => {
    const { begun, release } = exportService();
    const before = release(loose);
    const fleet = await startFleet(before);
    await fleet.deploy(release(strict), { workers: 1 });
    await startEverywhere(fleet);
    await fleet.worker(2).workflows.handle('export', 'export-006').signal('done');
    await fleet.advanceBy(minutes(3));
    expect(begun.toSorted()).toEqual(ids('export', 2));
    await fleet.deploy(before);
    await fleet.advanceBy(pickUpMs);

    expect(begun.toSorted()).toEqual(EXPORTS);
    expect(fleet.logs).toEqual([]);
  });

  it('apply the stricter limit until its last worker has been replaced', async () => {
    const { begun, release } = exportService();
    const after = release(loose);
    const fleet = await startFleet(release(strict));
    await startEverywhere(fleet);
    await fleet.deploy(after, { workers: 2 });
    await fleet.worker(1).workflows.start('export', { id: 'late', input: 'acme' });
    await fleet.advanceBy(minutes(3));
    expect(begun.toSorted()).toEqual(ids('export', 2));
    await fleet.deploy(after);
    await fleet.advanceBy(pickUpMs);

    expect(begun.toSorted()).toEqual([...EXPORTS, 'late']);
  });
});

describe.each<[string, Limits]>([
  ['concurrency', { concurrency: 2 }],
  ['perKey', { perKey: perTenant(2) }],
])('a half deployed %s', (_, limits) => {
  async function queueFourExports() {
    const { begun, release } = exportService();
    const fleet = await startFleet(release(undefined));
    await fleet.deploy(release(limits), { workers: 1, pauseMs: 0 });
    for (const id of EXPORTS) await fleet.worker(1).workflows.start('export', { id, input: 'acme' });
    await fleet.settled();
    const finishOnOldWorker = async (id: string) => {
      await fleet.worker(2).workflows.handle('export', id).signal('done');
      await fleet.advanceBy(seconds(10));
    };
    return { begun, fleet, finishOnOldWorker };
  }

  it('admits one export for each that ends on an old worker', async () => {
    const { begun, finishOnOldWorker } = await queueFourExports();
    for (const [index, id] of ids('export', 4).entries()) {
      await finishOnOldWorker(id);
      expect(begun.toSorted()).toEqual(ids('export', index + 3));
    }
  });

  // One outage begins after each scan, so that it meets a question to the new worker in every state.
  it.each([2, 7, 12, 17, 22, 27].slice(0, sampleSize(1, Infinity)))(
    'keeps its queue through a database outage after %i seconds',
    async (delay) => {
      const { begun, fleet, finishOnOldWorker } = await queueFourExports();
      await fleet.advanceBy(seconds(delay));
      await outage(fleet, fleet.isolateDatabase());
      await finishOnOldWorker('export-001');
      await fleet.advanceBy(minutes(1));

      expect(begun.toSorted()).toEqual(ids('export', 3));
    },
  );

  it('keeps its queue while its only worker restarts', async () => {
    const { begun, fleet, finishOnOldWorker } = await queueFourExports();
    await fleet.worker(1).stop();
    await finishOnOldWorker('export-001');
    await fleet.worker(1).restart();
    await fleet.advanceBy(minutes(2));

    expect(begun.toSorted()).toEqual(ids('export', 3));
  });

  it('frees its queue after its only worker has crashed', async () => {
    const { begun, fleet } = await queueFourExports();
    fleet.worker(1).crash();
    await fleet.advanceBy(minutes(11));

    expect(begun.toSorted()).toEqual(EXPORTS);
  });
});

it.each<[string, Limits]>([
  ['concurrency', { concurrency: 2 }],
  ['perKey', { perKey: perTenant(2) }],
])('old workers count the running exports towards a half deployed %s', async (_, limits) => {
  const { begun, release } = exportService();
  const fleet = await startFleet(release(undefined));
  await fleet.workflows.start('export', { id: 'early', input: 'acme' });
  await fleet.deploy(release(limits), { workers: 1 });
  await startEverywhere(fleet);

  expect(begun).toEqual(['early', 'export-001']);
});

it('old workers apply a half deployed perKey to the exports that wait for concurrency', async () => {
  const { begun, release } = exportService();
  const fleet = await startFleet(release({ concurrency: 2 }));
  await fleet.workflows.start('export', { id: 'other', input: 'globex' });
  await startEverywhere(fleet);
  await fleet.deploy(release({ concurrency: 2, perKey: perTenant(1) }), { workers: 1 });
  await fleet.worker(2).workflows.handle('export', 'other').signal('done');
  await fleet.advanceBy(minutes(1));
  expect(begun).toEqual(['other', 'export-001']);
  await fleet.worker(2).workflows.handle('export', 'export-001').signal('done');
  await fleet.advanceBy(seconds(10));

  expect(begun).toEqual(['other', ...ids('export', 2)]);
});
