// A timer waits for the cancellations on a trigger's topic, whichever worker holds them, and only as long as it must.
import { hours, minutes, seconds, topic } from 'pulsework';
import { testFleet } from 'pulsework/testing';
import { cancelOn, defineWorkflow, type WorkflowsOptions } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { FreezingFleet } from '../../support/workflow/freezing-fleet.js';
import { running } from '../../stories/support/story.js';

const IDS = Array.from({ length: 12 }, (_, n) => `order-${n}`);
const COOLING_OFF_MS = minutes(10);

function shop(now: () => number) {
  const shippedMsById = new Map<string, number>();
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    triggers: [cancelOn(topic('withdrawals', { payload: z.string() }), { id: ({ payload }) => payload })],
    async run(flow) {
      await flow.sleep('cooling off', COOLING_OFF_MS);
      await flow.step('ship', () => void shippedMsById.set(flow.id, now()));
    },
  });
  return { order, shippedMsById };
}

async function twoWorkers(hasPositions: boolean, options: Partial<WorkflowsOptions> = {}) {
  const fleet = Object.assign(new FreezingFleet(), { hasPositions });
  const { clock } = fleet;
  const { order, shippedMsById } = shop(() => clock.now());
  const first = await fleet.startWorker([order]);
  const second = await fleet.startWorker([order], options);
  for (const id of IDS) await first.workflows.start(order, { id, input: null });
  await clock.advanceBy(0);
  const dueMs = clock.now() + COOLING_OFF_MS;
  return {
    ...{ fleet, clock, second, shippedMsById, dueMs },
    advanceTo: (fromDueMs: number) => clock.advanceBy(dueMs + fromDueMs - clock.now()),
    withdrawAll: () => Promise.all(IDS.map((id) => fleet.publish('withdrawals', id, id))),
    /** Keeps the broker from confirming that everything is acknowledged. */
    pinPosition: () => fleet.publish('withdrawals', 'other', 'other', dueMs + hours(1)),
    statuses: async () => new Set((await fleet.store.list({ name: 'order', limit: 99 })).map(({ status }) => status)),
    worstLatenessMs: () => Math.max(...IDS.map((id) => (shippedMsById.get(id) ?? Infinity) - dueMs)),
  };
}

describe.each([
  ['with positions', true],
  ['without positions', false],
])('%s', (_, hasPositions) => {
  it.each([
    ['', {}],
    [' that scans rarely', { scanIntervalMs: minutes(5) }],
  ])('no timer overtakes the cancellations that a frozen worker%s holds', async (_how, options) => {
    const { second, advanceTo, withdrawAll, statuses, shippedMsById } = await twoWorkers(hasPositions, options);
    await advanceTo(-seconds(20));
    second.freeze();
    await advanceTo(-seconds(16));
    await withdrawAll();
    await advanceTo(seconds(40));
    second.thaw();
    await advanceTo(minutes(3));

    expect([await statuses(), shippedMsById.size]).toEqual([new Set(['cancelled']), 0]);
  });

  it('no timer overtakes a cancellation whose statement is slow', async () => {
    const { fleet, advanceTo, withdrawAll, statuses, shippedMsById } = await twoWorkers(hasPositions);
    fleet.appendMsByKind.set('cancel', seconds(25));
    await advanceTo(-seconds(5));
    await withdrawAll();
    await advanceTo(minutes(3));

    expect([await statuses(), shippedMsById.size]).toEqual([new Set(['cancelled']), 0]);
  });

  it('a long store outage does not use up the time of a worker that freezes at its end', async () => {
    const { fleet, second, advanceTo, withdrawAll, shippedMsById } = await twoWorkers(hasPositions);
    await advanceTo(-minutes(5));
    fleet.isStoreDown = true;
    await advanceTo(-seconds(20));
    second.freeze();
    await withdrawAll();
    fleet.isStoreDown = false;
    await advanceTo(seconds(40));
    second.thaw();
    await advanceTo(minutes(5));

    expect(shippedMsById.size).toBe(0);
  });

  it('a delayed message makes timers at most ten seconds late, without a warning', async () => {
    const { fleet, pinPosition, advanceTo, worstLatenessMs } = await twoWorkers(hasPositions);
    await pinPosition();
    await advanceTo(minutes(1));

    expect(worstLatenessMs()).toBeLessThanOrEqual(seconds(10));
    expect(fleet.warnings.filter(({ message }) => message.includes('timeouts are held'))).toEqual([]);
  });

  it('a crashed worker holds timers for two minutes, and the warning says until when', async () => {
    const { fleet, second, pinPosition, advanceTo, worstLatenessMs, dueMs } = await twoWorkers(hasPositions);
    await pinPosition();
    await advanceTo(-seconds(1));
    second.crash();
    await advanceTo(minutes(3));

    const { fields } = fleet.warnings.find(({ message }) => message.includes('timeouts are held')) ?? {};
    expect(fields).toMatchObject({ reason: 'silent worker' });
    expect(worstLatenessMs()).toBeGreaterThan(seconds(80));
    expect(worstLatenessMs()).toBeLessThanOrEqual(minutes(2) + seconds(5));
    expect(dueMs + worstLatenessMs() - Number(fields?.['untilMs'])).toBeLessThanOrEqual(seconds(1));
  });

  it.each([
    ['has stopped a moment ago', 'stop', seconds(1)],
    ['has crashed three minutes ago', 'crash', minutes(3)],
  ] as const)('a worker that %s makes timers at most ten seconds late', async (_when, end, agoMs) => {
    const { second, pinPosition, advanceTo, worstLatenessMs } = await twoWorkers(hasPositions);
    await pinPosition();
    await advanceTo(-agoMs);
    void second[end]();
    await advanceTo(minutes(1));

    expect(worstLatenessMs()).toBeLessThanOrEqual(seconds(10));
  });
});

it('timers are punctual beside a crashed worker if everything is acknowledged', async () => {
  const { second, advanceTo, worstLatenessMs } = await twoWorkers(true);
  await advanceTo(-seconds(1));
  second.crash();
  await advanceTo(minutes(1));

  expect(worstLatenessMs()).toBeLessThanOrEqual(seconds(5));
});

it('a crashed worker of a test fleet still counts after an idle hour', async () => {
  const { order, shippedMsById } = shop(() => fleet.clock.now());
  await using fleet = await testFleet(running(order), { workers: 2 });
  await fleet.publish('withdrawals', 'other', { key: 'other', deliverAfterMs: hours(9) });
  await fleet.advanceBy(hours(2));
  await fleet.workflows.start(order, { id: 'a', input: null });
  await fleet.advanceBy(COOLING_OFF_MS - seconds(20));
  fleet.worker(2).crash();

  await fleet.advanceBy(minutes(1));
  expect(shippedMsById.size).toBe(0);
  await fleet.advanceBy(minutes(2));
  expect(shippedMsById.size).toBe(1);
});
