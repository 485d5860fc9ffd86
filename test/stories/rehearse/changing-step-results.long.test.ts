// A step's result changes its form as docs/guides/production/rehearse.md describes, while runs wait with the old form.
import { hours, minutes } from 'pulsework';
import { testFleet } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { loadRecipe } from '../support/runbook-commands.js';
import { ORDERS, startOrders } from '../support/shop.js';
import { running } from '../support/story.js';

type Fee = number | { cents: number };
const { centsOf } = loadRecipe('rehearse', 'fee.ts') as { centsOf: (fee: Fee) => number };

function shop() {
  const charged: number[] = [];
  const release = (fee: Fee, read: (fee: Fee) => number) =>
    running(
      defineWorkflow({
        name: 'settle',
        version: 1,
        input: z.string(),
        async run(flow) {
          const recorded = await flow.step('fee', () => fee);
          await flow.sleep('cooling-off', hours(1));
          await flow.step('charge', () => void charged.push(read(recorded) * 2));
        },
      }),
    );
  return {
    charged,
    original: release(30, Number),
    reader: release(30, centsOf),
    writer: release({ cents: 30 }, centsOf),
  };
}

it.each([1, 3])('every fee is right if the reader comes first, and %i writers are rolled back', async (workers) => {
  const { charged, original, reader, writer } = shop();
  await using fleet = await testFleet(original);
  await startOrders(fleet, 'settle', ORDERS.slice(0, 3));
  await fleet.deploy(reader);
  await fleet.deploy(writer, { workers });
  await startOrders(fleet, 'settle', ORDERS.slice(3));
  await fleet.deploy(reader);
  await fleet.advanceBy(minutes(70));

  expect(charged).toEqual(ORDERS.map(() => 60));
});

it('a rollback charges wrong fees if one release both reads and returns the new form', async () => {
  const { charged, original, writer } = shop();
  await using fleet = await testFleet(original);
  await fleet.deploy(writer);
  await startOrders(fleet, 'settle');
  await fleet.deploy(original);
  await fleet.advanceBy(minutes(70));

  expect(charged).toEqual(ORDERS.map(() => NaN));
});
