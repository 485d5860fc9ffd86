// The limits of docs/guides/workflows/workflow-triggers.md and the heartbeats of large-workflows.md on three workers.
import { minutes, seconds } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { EVENTS } from '../support/events.js';
import { ORDERS, results, startOrders } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

it.each(EVENTS)('a tenant runs one export at a time, in order, through %s', async (_, event) => {
  const marks = new Set<string>();
  const fleet = await startFleet(({ sleep }) =>
    running(
      defineWorkflow({
        name: 'export',
        version: 1,
        input: z.string(),
        limits: {
          concurrency: 20,
          rate: { limit: 100, perMs: minutes(1) },
          perKey: { key: () => 'acme', concurrency: 1 },
        },
        run: (flow, id) =>
          flow.step('export', async () => {
            marks.add(`begin ${id}`);
            await sleep(seconds(20));
            marks.add(`end ${id}`);
          }),
      }),
    ),
  );
  for (const id of ORDERS) await startOrders(fleet, 'export', [id]);
  await event(fleet);
  await fleet.advanceBy(minutes(10));
  expect([...marks]).toEqual(ORDERS.flatMap((id) => [`begin ${id}`, `end ${id}`]));
});

it.each(EVENTS)('a step with heartbeats does not start over after %s', async (_, event) => {
  const copied: number[] = [];
  const fleet = await startFleet(({ sleep }) =>
    running(
      defineWorkflow({
        name: 'back-up',
        version: 1,
        input: z.string(),
        run: (flow) =>
          flow.step(
            'copy',
            async ({ progress, heartbeat, signal }) => {
              for (let page = Number(progress ?? 0) + 1; page <= 100; page++) {
                await sleep(seconds(1), signal);
                copied.push(page);
                heartbeat(page);
              }
            },
            { heartbeatTimeoutMs: seconds(30) },
          ),
      }),
    ),
  );
  await startOrders(fleet, 'back-up', ['a']);
  await fleet.advanceBy(seconds(20));
  await event(fleet);
  await results(fleet, 'back-up', ['a']);
  expect(new Set(copied).size).toBe(100);
  expect(copied.filter((page) => page <= 18)).toHaveLength(18);
});
