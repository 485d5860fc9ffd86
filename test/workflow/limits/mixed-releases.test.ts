// Which limit applies while two releases of a workflow run side by side.
import { minutes } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { ids, running, startFleet } from '../../stories/support/story.js';

it.each([
  { name: 'waits for old workers of its version', version: 1, begunCount: 1 },
  { name: 'applies at once in a new version', version: 2, begunCount: 3 },
])('a raised limit $name', async ({ version, begunCount }) => {
  const begun: string[] = [];
  const exporter = (ownVersion: number, concurrency: number) =>
    defineWorkflow({
      name: 'export',
      version: ownVersion,
      input: z.null(),
      limits: { concurrency },
      async run(flow) {
        await flow.step('open', () => void begun.push(flow.id));
        await flow.signal('done');
      },
    });
  const fleet = await startFleet(running(exporter(1, 1)), { workers: 2 });
  await fleet.deploy(running(exporter(version, 3)), { workers: 1 });

  for (const id of ids('export', 4)) await fleet.worker(1).workflows.start('export', { id, input: null });
  await fleet.advanceBy(minutes(2));

  expect(begun).toHaveLength(begunCount);
});
