// Three workers that crash at random keep to a provider's limit, and use nearly all of it.
import { minutes, retry, seconds } from 'pulsework';
import { testFleet } from 'pulsework/testing';
import { defineWorkflow, stepLimit } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { sampleSize } from '../../support/sample.js';
import { scattered } from '../../support/seeded.js';
import { range } from '../../support/workflow/limiter-site.js';
import { MeteredProvider, type ProviderCall } from '../../support/workflow/metered-provider.js';

const RUN_COUNT = 1_000;
const CRASH_COUNT = 3;
const CONCURRENCY = 5;
const CALLS_PER_MINUTE = 100;
const limit = stepLimit('provider', { concurrency: CONCURRENCY, rate: { limit: CALLS_PER_MINUTE, perMs: minutes(1) } });

/** Each returns the share of the limit that the calls have used. */
const LOADS = [
  {
    bound: 'rate',
    meanMs: 500,
    usage: (calls: ProviderCall[], ms: number) => calls.length / CALLS_PER_MINUTE / (ms / minutes(1)),
  },
  {
    bound: 'concurrency',
    meanMs: seconds(5),
    usage: (calls: ProviderCall[], ms: number) =>
      calls.reduce((sum, call) => sum + call.endMs - call.beganMs, 0) / CONCURRENCY / ms,
  },
];
const CASES = range(sampleSize(1, 3)).flatMap((index) => LOADS.map((load) => ({ ...load, seed: index + 1 })));

it.each(CASES)('the $bound holds and is used, with seed $seed', async ({ meanMs, usage, seed }) => {
  const random = scattered(seed);
  const provider = new MeteredProvider(() => fleet.clock);
  const charge = (name: string) =>
    defineWorkflow({
      name,
      version: 1,
      input: z.string(),
      run: (flow, merchant) =>
        flow.step(
          'charge',
          async () => {
            await provider.call(flow.id, Math.ceil(2 * meanMs * random()), merchant);
            return random() < 0.05 ? retry() : undefined;
          },
          { limit: limit.forKey(merchant) },
        ),
    });
  const types = [charge('order'), charge('renewal')] as const;
  await using fleet = await testFleet(running(...types));
  for (const n of range(RUN_COUNT)) {
    await fleet.worker(1 + (n % 3)).workflows.start(types[n % 2]!, { id: `${n}`, input: 'merchant' });
  }

  for (let crashes = 0; crashes < CRASH_COUNT; crashes++) {
    await fleet.advanceBy(Math.ceil(minutes(1 + random())));
    const worker = fleet.worker(1 + Math.floor(3 * random()));
    worker.crash();
    await fleet.advanceBy(Math.ceil(seconds(10 * random())));
    await worker.restart();
  }
  await fleet.advanceBy(minutes(20));

  expect(await fleet.workflows.list({ status: 'completed', limit: RUN_COUNT })).toHaveLength(RUN_COUNT);
  expect(provider.peakConcurrency()).toBeLessThanOrEqual(CONCURRENCY);
  expect(provider.peakRate(minutes(1))).toBeLessThanOrEqual(CALLS_PER_MINUTE);
  // The last retries have no queue behind them.
  const busy = provider.calls.slice(0, RUN_COUNT);
  const busyMs = provider.calls[RUN_COUNT]!.beganMs - busy[0]!.beganMs;
  expect(usage(busy, busyMs)).toBeGreaterThanOrEqual(0.9);
});
