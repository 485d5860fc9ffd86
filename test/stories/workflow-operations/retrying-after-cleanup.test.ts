// A history does not show which step a cleanup has undone, so the operator must name it.
import { minutes, poison, seconds } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { requireWorkflowRecord } from '../../../src/operations/workflows/actions.js';
import { describeRerun } from '../../../src/operations/workflows/rerun-warnings.js';
import { createRepairShop } from '../../support/workflow/repair-shop.js';
import { running, startFleet } from '../support/story.js';

async function retryRender(end: 'failure' | 'cancellation' | 'later failure', from?: string) {
  const effects: string[] = [];
  let servers = 0;
  let isFixed = false;
  const video = defineWorkflow({
    name: 'video',
    version: 1,
    input: z.null(),
    async run(flow) {
      const server = await flow.step('create', () => ++servers);
      try {
        await flow.sleep('boot', minutes(2));
        await flow.step('render', () => (isFixed || end !== 'failure' ? effects.push(`use ${server}`) : poison('no')));
      } finally {
        await flow.step('delete', () => effects.push(`delete ${server}`), { onCancel: 'finish' });
      }
      await flow.step('notify', () => isFixed || poison('no'));
    },
  });
  const fleet = await startFleet(running(video));
  const handle = await fleet.workflows.start('video', { id: 'a', input: null });
  await fleet.advanceBy(minutes(1));
  if (end === 'cancellation') await handle.cancel();
  await fleet.advanceBy(minutes(2));
  const record = await requireWorkflowRecord(handle);
  const { text: preview } = await fleet.run(describeRerun(fleet.workflows, record, { kind: 'retry', from }));
  isFixed = true;
  await handle.retry({ from });
  await handle.result();
  return { effects, preview, warnings: fleet.logs.filter(({ message }) => message.includes('may have undone')) };
}

test.each(['failure', 'cancellation'] as const)('a retry warns of the cleanup that followed a %s', async (end) => {
  const { preview, warnings } = await retryRender(end);
  expect(preview).toContain('If step "delete" has undone an earlier step, set "from" to that step');
  expect(warnings).toMatchObject([{ level: 'warn', fields: { id: 'a', cleanup: ['step "delete"'] } }]);
});

test('a retry from the undone step acquires a new resource, as the warning advises', async () => {
  expect(await retryRender('failure', 'create')).toMatchObject({
    effects: ['delete 1', 'use 2', 'delete 2'],
    warnings: [],
  });
});

test('a retry does not warn of a cleanup that preceded the failure', async () => {
  expect(await retryRender('later failure')).toEqual({ effects: ['use 1', 'delete 1'], warnings: [] });
});

test('the preview and the log warn of a kept cleanup that follows a compensated step', async () => {
  const fleet = await startFleet(running(...createRepairShop().definitions));
  const handle = await fleet.workflows.start('video', { id: 'a', input: 'announce' });
  await fleet.advanceBy(minutes(1));
  const preview = (from?: string) => fleet.workflows.previewRetry('video', 'a', { from });
  expect(await preview()).toEqual(['skipped cleanup step "delete server"']);
  expect(await preview('announce')).toEqual(['skipped cleanup step "delete server"']);
  expect(await preview('create server')).toEqual(['step "render"', 'step "delete server"']);
  await handle.retry();
  expect(fleet.logs.filter(({ message }) => message.includes('skips a cleanup'))).toMatchObject([
    { fields: { step: 'step "create server"' } },
  ]);
});

test("a plain retry of the guide's cleanup sample neither uses a deleted server nor leaks one", async () => {
  const servers = new Set<string>();
  const rendered = new Set<string>();
  let isFixed = false;
  const fleet = await startFleet(({ sleep }) =>
    running(
      defineWorkflow({
        name: 'video',
        version: 1,
        input: z.null(),
        async run(flow) {
          const server = flow.id;
          const failIfBroken = (step: string) => isFixed || flow.id !== step || poison('down');
          try {
            await flow.step('render', async ({ signal }) => {
              servers.add(server);
              await sleep(seconds(10), signal);
              if (servers.has(server) && failIfBroken('render') === true) rendered.add(server);
              return failIfBroken('render');
            });
          } finally {
            await flow.step(
              'delete server',
              ({ signal }) => sleep(seconds(10), signal).then(() => servers.delete(server)),
              { onCancel: 'finish' },
            );
          }
          await flow.step('announce', ({ signal }) => sleep(seconds(10), signal).then(() => failIfBroken('announce')));
        },
      }),
    ),
  );
  const stops = ['cancel', 'terminate'] as const;
  const videos = ['render', 'announce', ...stops.flatMap((stop) => [0, 1, 2].map((step) => `${stop} ${step}`))];
  for (const id of videos) await fleet.workflows.start('video', { id, input: null });
  for (const step of [0, 1, 2]) {
    await fleet.advanceBy(seconds(step === 0 ? 3 : 10));
    for (const stop of stops) await fleet.workflows[stop]('video', `${stop} ${step}`);
  }
  await fleet.advanceBy(minutes(1));
  isFixed = true;
  for (const id of videos) await fleet.workflows.retry('video', id);
  for (const id of videos) await fleet.workflows.handle('video', id).result();
  expect([servers, rendered]).toEqual([new Set(), new Set(videos)]);
});
