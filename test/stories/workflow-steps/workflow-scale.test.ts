// The maps and long histories of docs/guides/workflows/workflow-steps.md and large-workflows.md on three workers.
import { minutes, seconds } from 'pulsework';
import type { FleetProcess, TestFleet } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { SHORT_EVENTS, crashAll } from '../support/events.js';
import { results, startOrders } from '../support/shop.js';
import { ids, outage, running, startFleet } from '../support/story.js';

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

describe('keep the history small', () => {
  const PAGES = Array.from({ length: 12 }, (_, index) => index + 1);
  /** The history is large after eight pages. */
  const rows = 'x'.repeat(2 ** 21);

  async function startImport(asksAtFirst: boolean) {
    const pageByKey = new Map<string, number>();
    const firstPages = new Set<number>();
    const release =
      (asks: boolean) =>
      ({ sleep }: FleetProcess) => {
        async function importAll(flow: ExtendedFlow, firstPage: number): Promise<number> {
          for (let page = firstPage; ; page++) {
            const { hasMore } = await flow.step('import', async ({ idempotencyKey }) => {
              await sleep(seconds(20));
              pageByKey.set(idempotencyKey, page);
              firstPages.add(firstPage);
              return { rows, hasMore: page < PAGES.length };
            });
            if (!hasMore) return page;
            if (asks && flow.shouldContinue()) return flow.continueAsNew(page + 1);
          }
        }
        return running(defineWorkflow({ name: 'import', version: 1, input: z.number(), run: importAll }));
      };
    const fleet = await startFleet(release(asksAtFirst));
    await fleet.workflows.start('import', { id: 'catalog', input: 1 });
    async function expectEachPageOnceInTwoRuns() {
      expect(await results(fleet, 'import', ['catalog'])).toEqual([PAGES.length]);
      expect([[...pageByKey.values()], firstPages.size]).toEqual([PAGES, 2]);
    }
    return { fleet, release, expectEachPageOnceInTwoRuns };
  }

  it.each([
    ['a crash of all workers', crashAll],
    ['a database outage', (fleet: TestFleet) => outage(fleet, fleet.isolateDatabase())],
  ])('an import continues as new once, although %s interrupts the page that fills its history', async (_, event) => {
    const { fleet, expectEachPageOnceInTwoRuns } = await startImport(true);
    await fleet.advanceBy(seconds(150));
    await event(fleet);
    await expectEachPageOnceInTwoRuns();
  });

  it('a deploy can add shouldContinue() to an import whose history is already large', async () => {
    const { fleet, release, expectEachPageOnceInTwoRuns } = await startImport(false);
    await fleet.advanceBy(minutes(3));
    await fleet.deploy(release(true), { pauseMs: 0 });
    await expectEachPageOnceInTwoRuns();
  });
});
