// A history does not show which step a cleanup has undone, so the operator must name it.
import { minutes, poison, seconds } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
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
  isFixed = true;
  await handle.retry({ from });
  await handle.result();
  return effects;
}

test.each(['failure', 'cancellation'] as const)('a retry is refused after the cleanup of a %s', async (end) => {
  await expect(retryRender(end)).rejects.toThrow(
    /step "delete" has finished.*an earlier step that the work has undone/,
  );
});

test('a retry from the undone step acquires a new resource, as the refusal advises', async () => {
  expect(await retryRender('failure', 'create')).toEqual(['delete 1', 'use 2', 'delete 2']);
});

test('a retry keeps a cleanup that preceded the failure', async () => {
  expect(await retryRender('later failure')).toEqual(['use 1', 'delete 1']);
});

test('no answer keeps a cleanup that follows a compensated step', async () => {
  const fleet = await startFleet(running(...createRepairShop().definitions));
  const handle = await fleet.workflows.start('video', { id: 'a', input: 'announce' });
  await fleet.advanceBy(minutes(1));
  for (const options of [{}, { keepFinished: true }, { from: 'announce' }]) {
    await expect(handle.retry(options)).rejects.toThrow('step "delete server" has finished');
  }
  const repeats = await fleet.workflows.previewRetry('video', 'a', { from: 'create server' });
  expect(repeats).toEqual(['step "render"', 'step "delete server"']);
});

test("a retry of the guide's cleanup sample neither uses a deleted server nor leaks one", async () => {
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
  for (const id of videos) {
    const isRefused = (await fleet.workflows.previewRetry('video', id)).length > 0;
    await fleet.workflows.retry('video', id, { from: isRefused ? 'render' : undefined });
  }
  for (const id of videos) await fleet.workflows.handle('video', id).result();
  expect([servers, rendered]).toEqual([new Set(), new Set(videos)]);
});
