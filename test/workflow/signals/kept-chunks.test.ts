// The chunks that a step keeps when it continues from its heartbeat, or when a retry keeps its result.
import { minutes, poison, seconds } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type ExtendedStep } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { readEvents, shownChunks, valuesAndResets } from '../../support/workflow/stream-tools.js';

const contract = { name: 'copy', version: 1, input: z.null(), streams: { log: z.string(), other: z.string() } };
const START = { id: 'a', input: null };
const LINES = [1, 2, 3, 4].flatMap((page) => [`begin ${page}`, `end ${page}`]);

async function startCopy(work: (step: ExtendedStep<typeof contract>, pause: () => Promise<void>) => Promise<unknown>) {
  const fleet = await startFleet(({ sleep }) =>
    running(
      defineWorkflow({
        ...contract,
        run: (flow) => flow.step('copy', (step) => work(step, () => sleep(minutes(1), step.signal))),
      }),
    ),
  );
  await fleet.workflows.start('copy', START);
  return fleet;
}

/** @param interrupt called in the middle of each page, and may return an outcome that ends the attempt */
const copyPages = (interrupt?: (page: number, attempt: number) => unknown) =>
  startCopy(async (step, pause) => {
    for (let page = Number(step.progress ?? 0) + 1; page <= 4; page++) {
      await step.write('log', `begin ${page}`);
      await step.write('other', 'x');
      step.heartbeat();
      await pause();
      const outcome = interrupt?.(page, step.attempt);
      if (outcome !== undefined) return outcome;
      await step.write('log', `end ${page}`);
      step.heartbeat(page);
    }
    return undefined;
  });

async function readLog(fleet: TestFleet) {
  const handle = fleet.workflows.handle('copy', 'a');
  await handle.result();
  return readEvents(handle.stream('log'));
}

it.each(['a restart', 'a crash'])(
  'a step that continues after %s in the middle of a page has each line once',
  async (event) => {
    const fleet = await copyPages();
    await fleet.advanceBy(seconds(130));
    if (event === 'a crash') for (const worker of fleet.workers) worker.crash();
    await fleet.restart();
    expect(shownChunks(await readLog(fleet))).toEqual(LINES);
  },
);

it('a step that fails several times, with and without new progress, has each line once', async () => {
  const fleet = await copyPages((page, attempt) => {
    if (page === [1, 2, 2, 4][attempt - 1]) throw new Error('away');
  });
  expect(shownChunks(await readLog(fleet))).toEqual(LINES);
});

it('a step that continues in a retry of its workflow has each line once', async () => {
  const failingPages = [2, 2, 4];
  const fleet = await copyPages((page) =>
    page === failingPages[0] ? poison(`page ${failingPages.shift()}`) : undefined,
  );
  const handle = fleet.workflows.handle('copy', 'a');
  while (failingPages.length > 0) {
    await expect(handle.result()).rejects.toThrow('page');
    await handle.retry();
  }
  expect(shownChunks(await readLog(fleet))).toEqual(LINES);
});

it.each([
  ['continues and has written nothing since its heartbeat causes no reset', true, ['1', '2']],
  ['reports progress without reading it starts over', false, ['1', 'reset', '1']],
])('a step that %s', async (_, continues, expected) => {
  const fleet = await startCopy(async (step) => {
    const page = continues ? Number(step.progress ?? 0) + 1 : 1;
    await step.write('log', String(page));
    step.heartbeat(page);
    if (step.attempt === 1) throw new Error('away');
  });
  expect(valuesAndResets(await readLog(fleet))).toEqual(expected);
});

it('a step that reads its progress only in a later attempt, and writes it again, has each line once', async () => {
  const fleet = await startCopy(async (step) => {
    if (step.attempt > 1) await step.write('log', String(step.progress));
    const line = `line ${step.attempt}`;
    await step.write('log', line);
    step.heartbeat(line);
    if (step.attempt === 1) throw new Error('away');
  });
  expect(shownChunks(await readLog(fleet))).toEqual(['line 1', 'line 2']);
});

it('a retry copies 8 MB in small reads and writes, and begins again if its worker crashes halfway', async () => {
  const inner = memoryWorkflowStore();
  const largest = { read: 0, write: 0 };
  let hasCrashed = false;
  const workflowStore = storeWith(inner, {
    async readStream(key, range) {
      const page = await inner.readStream(key, range);
      largest.read = Math.max(largest.read, JSON.stringify(page).length);
      return page;
    },
    async write(key, write) {
      largest.write = Math.max(largest.write, JSON.stringify(write).length);
      const answer = await inner.write(key, write);
      if (!hasCrashed && write.streamBatches?.[1]?.run === 2) {
        hasCrashed = true;
        fleet.worker(1).crash();
      }
      return answer;
    },
  });
  const lines = Array.from({ length: 200 }, (_, n) => String(n));
  const copy = defineWorkflow({
    ...contract,
    async run(flow) {
      await flow.step('build', async (step) => {
        for (const line of lines) await step.write('log', line.padEnd(40_000));
      });
      await flow.step('upload', () => (hasCrashed ? undefined : poison('away')));
    },
  });
  const fleet = await startFleet(running(copy), { workflowStore, workers: 1 });
  const handle = await (await fleet.connectClient([copy])).start(copy, START);
  await expect(handle.result()).rejects.toThrow('away');
  await handle.retry();
  await fleet.advanceBy(seconds(10));
  await fleet.restart();

  expect(shownChunks(await readLog(fleet)).map((line) => String(line).trim())).toEqual(lines);
  expect(largest.read).toBeLessThan(400_000);
  expect(largest.write).toBeLessThan(2_500_000);
});
