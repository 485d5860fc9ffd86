// A replacement begins once the children of the old run have finished their cleanup.
import { hours, minutes, seconds } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { define } from '../../support/workflow/fleet-tools.js';
import { inVirtualTime, type VirtualFleet } from '../../support/workflow/virtual-fleet.js';

type Run = (flow: ExtendedFlow, revision: number) => Promise<unknown>;

async function startSync(fleet: VirtualFleet, cleanupMs: number, run: Run) {
  const did: string[] = [];
  const workflows = await fleet.worker(
    [
      defineWorkflow({
        name: 'sync',
        version: 1,
        input: z.number(),
        idReuse: 'after-end',
        timeoutMs: seconds(20),
        limits: { concurrency: 1 },
        run,
      }),
      define('folder', (flow, revision) => flow.child('upload', revision)),
      define('upload', async (flow, revision) => {
        await flow.step('put', () => did.push(`put ${String(revision)}`), {
          compensate: () => did.push(`delete ${String(revision)}`),
        });
        await flow.sleep('index', seconds(10)).catch(async (error: unknown) => {
          await flow.sleep('drain', cleanupMs);
          throw error;
        });
      }),
    ],
    { scanIntervalMs: seconds(15) },
  );
  const replace = async (...revisions: number[]) => {
    for (const input of revisions) {
      await workflows.start('sync', { id: 'a', input, ifRunning: 'replace' });
      await fleet.advanceBy(seconds(2));
    }
  };
  return { did, replace, describe: () => workflows.describe('sync', 'a') };
}

for (const child of ['upload', 'folder']) {
  inVirtualTime(
    `the last replacement waits for the cleanup under child "${child}", and keeps its timeout`,
    async (fleet) => {
      const { did, replace, describe } = await startSync(fleet, seconds(30), (flow, input) => flow.child(child, input));
      await replace(1, 2, 3);
      expect((await describe())?.waits[0]?.name).toContain('the cleanup of');
      await fleet.advanceBy(minutes(1));

      expect([did, (await describe())?.status, fleet.logs]).toEqual([['put 1', 'delete 1', 'put 3'], 'completed', []]);
    },
  );
}

inVirtualTime('a replacement begins after ten minutes, with a warning', async (fleet) => {
  const { did, replace } = await startSync(fleet, hours(1), (flow, input) => flow.child('upload', input));
  await replace(1, 2);
  await fleet.advanceBy(minutes(10) - seconds(3));
  expect(did).toEqual(['put 1']);
  await fleet.advanceBy(seconds(2));

  expect([did, fleet.logs]).toEqual([['put 1', 'put 2'], [expect.stringContaining('has not finished its cleanup')]]);
});

inVirtualTime('a replacement does not wait for a detached child', async (fleet) => {
  const { did, replace } = await startSync(fleet, 0, (flow, input) =>
    flow.startChild('upload', input).then((child) => child.result()),
  );
  await replace(1, 2);

  expect(did).toEqual(['put 1', 'put 2']);
});
