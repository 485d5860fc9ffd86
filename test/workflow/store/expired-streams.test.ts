// The streams of a workflow's earlier runs expire with the retention, although the workflow goes on.
import { hours, minutes, poison } from 'pulsework';
import { defineWorkflow, type WorkflowDefinition } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';
import { readEvents, shownChunks } from '../../support/workflow/stream-tools.js';

const base = { name: 'feed', version: 1, input: z.number(), streams: { out: z.string() } };

/** Each signal writes a chunk, and "next" then continues as new. */
const feed = defineWorkflow({
  ...base,
  async run(flow, round): Promise<void> {
    for (;;) {
      const text = String(await flow.signal('say'));
      if (text === 'end') return;
      if (text === 'next') return flow.continueAsNew(round + 1);
      flow.write('out', text);
    }
  },
});

async function started(definition: WorkflowDefinition) {
  const { workflows } = running(definition);
  const fleet = await startFleet({ workflows: { ...workflows, retentionMs: hours(4) } }, { workers: 1 });
  await fleet.workflows.start('feed', { id: 'A', input: 1 });
  const handle = fleet.workflows.handle('feed', 'A');
  const say = async (...texts: string[]) => {
    for (const text of texts) {
      await fleet.workflows.signal('feed', 'A', 'say', text);
      await fleet.settled();
    }
  };
  const read = (count?: number, after?: string) => fleet.run(readEvents(handle.stream('out', { after }), count));
  return { fleet, handle, say, read };
}

it('an earlier run loses its chunks once the last of them has expired, and the current run keeps its own', async () => {
  const { fleet, say, read } = await started(feed);
  await say('1a', 'next', '2a');
  await fleet.advanceBy(hours(3));
  await say('2b', 'next', '3a');
  await fleet.advanceBy(hours(3));
  expect(shownChunks(await read(3))).toEqual(['2a', '2b', '3a']);

  await fleet.advanceBy(hours(6));
  await say('end');
  expect(shownChunks(await read())).toEqual(['3a']);
});

it('a cursor at the end of a quiet stream stays valid, and an earlier one is reported as expired', async () => {
  const { fleet, say, read } = await started(feed);
  await say('1a', '1b', 'next');
  const [first, last] = await read(2);
  await fleet.advanceBy(hours(6));
  await say('2a', 'end');

  expect(shownChunks(await read(Infinity, last?.cursor))).toEqual(['2a']);
  await expect(read(Infinity, first?.cursor)).rejects.toThrow('it has expired');
});

it('a retry keeps the chunks that it has yet to copy', async () => {
  let isFixed = false;
  const { fleet, handle, read } = await started(
    defineWorkflow({
      ...base,
      async run(flow) {
        await flow.step('draft', async ({ write }) => write('out', 'draft'));
        await flow.step('review', async ({ write }) => write('out', 'review'));
        await flow.step('send', () => (isFixed ? null : poison('closed')));
      },
    }),
  );
  await fleet.settled();
  await fleet.workflows.pauseType('feed');
  await fleet.advanceBy(minutes(1));
  isFixed = true;
  await handle.retry();
  await fleet.advanceBy(hours(6));
  await fleet.workflows.resumeType('feed');
  expect(shownChunks(await read())).toEqual(['draft', 'review']);
});
