// How a limiter whose commits are slow admits a burst of workflows.
import { minutes, seconds } from 'pulsework';
import { defineWorkflow, memoryWorkflowStore, type WorkflowLimits, type WorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import type { LimiterState } from '../../../src/workflow/limits/limiter-state.js';
import { recordKindOf } from '../../../src/workflow/storage/internal/record-kinds.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const BURST = Array.from({ length: 600 }, (_, n) => n);

/** Each pass of the limiter takes a second. @returns the times of the beginnings, and the state after each pass */
async function runBurst(limits: WorkflowLimits<number>, workMs = minutes(1)) {
  const store = memoryWorkflowStore();
  const fleet = new VirtualFleet(() => store);
  onTestFinished(() => fleet.stopWorkers());
  const beganMs: number[] = [];
  const states: LimiterState[] = [];
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.number(),
    limits,
    async run(flow, n) {
      await flow.step('begin', () => void (beganMs[n] = fleet.clock.now()));
      await flow.sleep('work', workMs);
    },
  });
  const write: WorkflowStore['write'] = async (key, written) => {
    if (recordKindOf(key) === 'limiter' && written.change.status === 'continued') {
      states.push(structuredClone(written.change.input) as LimiterState);
      await fleet.pause(seconds(1));
    }
    return store.write(key, written);
  };
  const workflows = await fleet.worker([job], { store: storeWith(store, { write }) });
  await Promise.all(BURST.map((n) => workflows.start(job, { id: `job-${1000 + n}`, input: n })));
  await fleet.advanceBy(minutes(4));
  expect(Object.keys(beganMs)).toHaveLength(BURST.length);
  expect(beganMs, 'the order of the starts').toEqual(beganMs.toSorted((a, b) => a - b));
  return { beganMs, states };
}

it('a limit that is never reached admits a burst in a few passes', async () => {
  const { beganMs, states } = await runBurst({ concurrency: 10_000 });

  expect(new Set(beganMs).size).toBeLessThanOrEqual(4);
  const paged = states.map(({ holderPages = [] }) => holderPages.reduce((sum, { count }) => sum + count, 0));
  expect(Math.max(...paged), 'the holders in pages').toBe(BURST.length);
});

it('a limiter creates no page for short workflows while it admits more', async () => {
  const { states } = await runBurst({ concurrency: 10_000 }, 1);

  const admitting = states.filter(({ permits }) => permits.some(({ status }) => status === 'granted'));
  expect(admitting.length).toBeGreaterThan(2);
  expect(admitting.flatMap(({ holderPages = [] }) => holderPages)).toEqual([]);
});

it.for([
  { name: 'concurrency', limits: { concurrency: 270 } },
  { name: 'rate', limits: { rate: { limit: 270, perMs: minutes(1) } } },
  { name: 'perKey', limits: { perKey: { key: () => 'all', concurrency: 270 } } },
])('the limit "$name" stays exact when a pass admits hundreds of workflows', async ({ limits }) => {
  const { beganMs } = await runBurst(limits);

  const perMinute = beganMs.map((fromMs) => beganMs.filter((ms) => ms >= fromMs && ms < fromMs + minutes(1)).length);
  expect(Math.max(...perMinute)).toBe(270);
});
