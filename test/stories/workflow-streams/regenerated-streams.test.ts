// A "regenerate" button: one request replaces the run, and another reads the stream by the workflow's id.
import { minutes, seconds } from 'pulsework';
import { defineWorkflow, workflowContract } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { readEvents, shownChunks } from '../../support/workflow/stream-tools.js';
import { crashAll } from '../support/events.js';
import { outage, running, startFleet } from '../support/story.js';

/** Returns once the first run has written its first chunk. */
async function startDraft(idReuse: 'after-end' | 'after-failure' = 'after-end', ignoresCancellation = false) {
  const streams = { tokens: z.string() };
  const draft = workflowContract({ name: 'draft', version: 1, input: z.string(), streams, idReuse });
  const fleet = await startFleet(({ sleep }) =>
    running(
      defineWorkflow({
        ...draft,
        async run(flow, tone) {
          try {
            flow.write('tokens', tone);
            await flow.sleep('think', seconds(3));
            flow.write('tokens', 'reply');
          } catch (error) {
            if (!ignoresCancellation) throw error;
          } finally {
            await flow.step('release the model', () => sleep(seconds(12)), { onCancel: 'finish' });
          }
        },
      }),
    ),
  );
  const api = await fleet.connectClient([draft]);
  const otherApi = await fleet.connectClient([draft]);
  const start = (input: string, ifRunning: 'keep' | 'replace') => api.start(draft, { id: 'T-1', input, ifRunning });
  const first = await start('formal', 'keep');
  await fleet.advanceBy(seconds(1));
  const handle = otherApi.handle(draft, 'T-1');
  return {
    fleet,
    draft,
    api,
    otherApi,
    start,
    first,
    handle,
    read: async () => shownChunks(await readEvents(handle.stream('tokens'))),
  };
}

it('a reader that connects after a replacement shows the new run, and logs why it waits', async () => {
  const { fleet, start, read } = await startDraft();
  await start('friendly', 'replace');
  expect(await read()).toEqual(['friendly', 'reply']);
  expect(fleet.logs.map(({ message }) => message).filter((message) => message.startsWith('stream()'))).toEqual([
    'stream() is waiting for the next run, which begins once the stopped run has ended',
  ]);
});

it('a reader shows the last of two replacements through a crash', async () => {
  const { fleet, start, read } = await startDraft();
  await start('friendly', 'replace');
  await start('short', 'replace');
  await crashAll(fleet);
  expect(await read()).toEqual(['short', 'reply']);
});

it('a reader that connects after a cancellation and a start shows the new run', async () => {
  const { start, handle, read } = await startDraft();
  await handle.cancel();
  await start('friendly', 'keep');
  expect(await read()).toEqual(['friendly', 'reply']);
});

it('a reader shows the current run after a start that joins it', async () => {
  const { start, read } = await startDraft();
  await start('friendly', 'keep');
  expect(await read()).toEqual(['formal', 'reply']);
});

it('a waiting reader shows the old run if a cancellation withdraws the replacement', async () => {
  const { fleet, start, handle, read } = await startDraft();
  await start('friendly', 'replace');
  fleet.clock.setTimer(seconds(2), () => void handle.cancel());
  expect(await read()).toEqual(['formal']);
});

it('a waiting reader shows the old run if it completes and its id cannot be reused', async () => {
  const { start, read } = await startDraft('after-failure', true);
  await start('friendly', 'replace');
  expect(await read()).toEqual(['formal']);
});

it('the handle and the cursors of a replaced run never reach the new run', async () => {
  const { fleet, start, first, handle } = await startDraft();
  await start('friendly', 'replace');
  const seen = await readEvents(first.stream('tokens'), 1);
  expect(shownChunks(seen)).toEqual(['formal']);
  await fleet.advanceBy(minutes(1));
  const reconnected = handle.stream('tokens', { after: seen[0]?.cursor });
  await expect(readEvents(reconnected)).rejects.toMatchObject({ code: 'WORKFLOW_NOT_FOUND' });
});

it('a reader waits for a workflow whose start was accepted during a database outage', async () => {
  const { fleet, draft, api, otherApi } = await startDraft();
  const reconnect = fleet.isolateDatabase();
  await api.start(draft, { id: 'T-2', input: 'short' });
  await outage(fleet, reconnect);
  expect(shownChunks(await readEvents(otherApi.handle(draft, 'T-2').stream('tokens')))).toEqual(['short', 'reply']);
});
