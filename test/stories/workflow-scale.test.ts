// The recipes of docs/guides/workflow-scale.md on three workers.
import { seconds } from 'pulsework';
import type { FleetProcess } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { SHORT_EVENTS } from './events.js';
import { results, startOrders } from './shop.js';
import { ids, running, startFleet } from './story.js';

const CUSTOMERS = ids('customer', 30);

async function startInvoicing() {
  const invoiceByKey = new Map<string, string>();
  const voided: string[] = [];
  const release =
    (concurrency: number, stepConcurrency?: number) =>
    ({ sleep }: FleetProcess) => {
      const invoicing = defineWorkflow({
        name: 'invoicing',
        version: 1,
        input: z.string(),
        run: (flow) =>
          flow.map(
            'invoice',
            CUSTOMERS,
            async (customer, { idempotencyKey }) => {
              await sleep(seconds(5 + (CUSTOMERS.indexOf(customer) % 4)));
              invoiceByKey.set(idempotencyKey, customer);
              return customer;
            },
            { concurrency, compensate: (customer) => void voided.push(customer) },
          ),
      });
      return { workflows: { ...running(invoicing).workflows, stepConcurrency } };
    };
  const fleet = await startFleet(release(4));
  await startOrders(fleet, 'invoicing', ['may']);
  await fleet.advanceBy(seconds(10));
  return { fleet, release, voided, invoiced: () => [...invoiceByKey.values()].sort() };
}

it.each(SHORT_EVENTS)('a map invoices each customer under one key through %s', async (_, event) => {
  const { fleet, invoiced } = await startInvoicing();
  await event(fleet);
  expect(await results(fleet, 'invoicing', ['may'])).toEqual([CUSTOMERS]);
  expect(invoiced()).toEqual(CUSTOMERS);
});

it('a map continues while a deploy changes both concurrency limits and is rolled back', async () => {
  const { fleet, release, invoiced } = await startInvoicing();
  await fleet.deploy(release(20, 2), { pauseMs: seconds(3) });
  await fleet.deploy(release(4));
  expect(await results(fleet, 'invoicing', ['may'])).toEqual([CUSTOMERS]);
  expect(invoiced()).toEqual(CUSTOMERS);
});

it('a map that is cancelled before a restart voids exactly the invoices that it sent', async () => {
  const { fleet, voided, invoiced } = await startInvoicing();
  await fleet.workflows.handle('invoicing', 'may').cancel();
  await fleet.restart();
  await expect(results(fleet, 'invoicing', ['may'])).rejects.toMatchObject({ code: 'WORKFLOW_CANCELLED' });
  expect(voided.toSorted()).toEqual(invoiced());
  // Five invoices were sent before the cancellation, and four were running.
  expect(voided).toHaveLength(9);
});
