// How a limiter whose commits are slow admits a burst of workflows.
import { minutes, seconds } from 'pulsework';
import { defineWorkflow, memoryWorkflowStore, type WorkflowLimits, type WorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { recordKindOf } from '../../../src/workflow/records/record-kinds.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const BURST = Array.from({ length: 600 }, (_, n) => n);

/** Each workflow takes a minute, and each pass of the limiter a second. @returns the times of the beginnings */
async function runBurst(limits: WorkflowLimits<number>): Promise<readonly number[]> {
  const store = memoryWorkflowStore();
  const fleet = new VirtualFleet(() => store);
  onTestFinished(() => fleet.stopWorkers());
  const beganMs: number[] = [];
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.number(),
    limits,
    async run(flow, n) {
      await flow.step('begin', () => void (beganMs[n] = fleet.clock.now()));
      await flow.sleep('work', minutes(1));
    },
  });
  const write: WorkflowStore['write'] = async (key, ...rest) => {
    if (recordKindOf(key) === 'limiter') await fleet.pause(seconds(1));
    return store.write(key, ...rest);
  };
  const workflows = await fleet.worker([job], { store: storeWith(store, { write }) });
  await Promise.all(BURST.map((n) => workflows.start(job, { id: `job-${1000 + n}`, input: n })));
  await fleet.advanceBy(minutes(4));
  expect(Object.keys(beganMs)).toHaveLength(BURST.length);
  expect(beganMs, 'the order of the starts').toEqual(beganMs.toSorted((a, b) => a - b));
  return beganMs;
}

it('a limit that is never reached admits a burst in a few passes', async () => {
  const beganMs = await runBurst({ concurrency: 10_000 });

  expect(new Set(beganMs).size).toBeLessThanOrEqual(4);
});

it.for([
  { name: 'concurrency', limits: { concurrency: 270 } },
  { name: 'rate', limits: { rate: { limit: 270, perMs: minutes(1) } } },
  { name: 'perKey', limits: { perKey: { key: () => 'all', concurrency: 270 } } },
])('the limit "$name" stays exact when a pass admits hundreds of workflows', async ({ limits }) => {
  const beganMs = await runBurst(limits);

  const perMinute = beganMs.map((fromMs) => beganMs.filter((ms) => ms >= fromMs && ms < fromMs + minutes(1)).length);
  expect(Math.max(...perMinute)).toBe(270);
});
