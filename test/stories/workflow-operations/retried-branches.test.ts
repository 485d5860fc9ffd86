// Parallel branches repeat one step name, and go on after a failure. A client without the code retries the workflow.
import { minutes, poison } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../support/story.js';

interface Job {
  readonly flow: ExtendedFlow;
  readonly queue: number[];
  readonly errors: readonly unknown[];
  /** Returns false if the item has failed. */
  readonly print: (item: number) => Promise<boolean>;
}

const ITEMS = [0, 1, 2, 3, 4, 5, 6, 7];

async function failAndRetry(broken: readonly number[], lane: (job: Job, index: number) => Promise<void>) {
  const printed: number[] = [];
  let isFixed = false;
  const fleet = await startFleet((process) =>
    running(
      defineWorkflow({
        name: 'job',
        version: 1,
        input: z.null(),
        async run(flow) {
          const results = [] as unknown[];
          const errors = [] as unknown[];
          const print = async (item: number): Promise<boolean> => {
            try {
              results[item] = await flow.step('print', async () => {
                await process.sleep(1_000 + item);
                if (!isFixed && broken.includes(item)) return poison('jam');
                printed.push(item);
                return item;
              });
              return true;
            } catch (error) {
              errors.push(error);
              return false;
            }
          };
          const job = { flow, queue: [...ITEMS], errors, print };
          await flow.all([lane(job, 0), lane(job, 1)]);
          if (errors.length > 0) throw errors[0];
          return results;
        },
      }),
    ),
  );
  await fleet.workflows.start('job', { id: 'a', input: null });
  await fleet.advanceBy(30_000);
  await expect(fleet.workflows.retry('job', 'a', { keepFinished: true })).rejects.toThrow('step "print" has finished');
  isFixed = true;
  printed.length = 0;
  await fleet.workflows.retry('job', 'a', { from: 'print' });
  await fleet.advanceBy(minutes(1));
  return { printed, results: (await fleet.workflows.describe('job', 'a'))?.result as number[] };
}

it('only "from" retries loops that share a step name, although each has its own items', async () => {
  const retried = await failAndRetry([0], async ({ print }, index) => {
    for (const item of index === 0 ? ITEMS.slice(0, 2) : ITEMS.slice(2)) await print(item);
  });

  expect([retried.printed.toSorted((a, b) => a - b), retried.results]).toEqual([ITEMS, ITEMS]);
});

it.each<[string, number[], (job: Job, ownFailures: number, elapsedMs: number) => boolean]>([
  ['empties its queue', [0], () => true],
  ['fails its last items too', [0, 6, 7], () => true],
  ['stops at the second failure', [0, 3], ({ errors }) => errors.length < 2],
  ['loses a lane', [0, 2], (_job, ownFailures) => ownFailures < 2],
  ['loses both lanes', [0, 1, 4, 5], (_job, ownFailures) => ownFailures < 2],
  ['stops at a deadline', [0], (_job, _ownFailures, elapsedMs) => elapsedMs < 2_500],
])('a retry gives no item the result of another in a pool that %s', async (_title, broken, goesOn) => {
  const { results } = await failAndRetry(broken, async (job) => {
    const startMs = job.flow.now();
    let ownFailures = 0;
    while (job.queue.length > 0 && goesOn(job, ownFailures, job.flow.now() - startMs)) {
      if (!(await job.print(job.queue.shift()!))) ownFailures += 1;
    }
  });

  expect(results).toEqual(ITEMS.slice(0, Math.max(3, results.length)));
});

it('a retry gives no item the result of another in a pool whose items have parallel work', async () => {
  const { results } = await failAndRetry([0], async ({ flow, queue, print }) => {
    while (queue.length > 0) await Promise.all([print(queue.shift()!), flow.sleep('pace', 2_000)]);
  });

  expect(results).toEqual(ITEMS);
});
