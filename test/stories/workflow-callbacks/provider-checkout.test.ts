// The checkout of docs/guides/workflow-callbacks.md, as it is printed, leaves no payment open.
import { hours, minutes } from 'pulsework';
import type { WorkflowDefinition } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { loadRecipe } from '../support/runbook-commands.js';
import { running, startFleet } from '../support/story.js';

it.each([
  { name: 'a paid order keeps its payment', events: ['pending', 'paid'], status: 'completed', closed: [] },
  { name: 'a failed payment fails its order', events: ['failed'], status: 'failed', closed: ['payment-1'] },
  { name: 'a timeout closes the payment', events: ['pending'], status: 'failed', closed: ['payment-1'] },
])('$name', async ({ events, status, closed }) => {
  const closedIds: string[] = [];
  const provider = {
    createPayment: async () => 'payment-1',
    cancelOrRefund: async (paymentId: string) => void closedIds.push(paymentId),
  };
  const recipe = loadRecipe('workflow-callbacks', 'provider-checkout.ts', { provider });
  const { checkout } = recipe as { checkout: WorkflowDefinition };
  const fleet = await startFleet({ ...running(checkout), status: false });
  await fleet.workflows.start('checkout', { id: 'A-1', input: { cents: 100 } });
  await fleet.advanceBy(minutes(1));

  for (const event of events) await fleet.publish('payment-events', { paymentId: 'payment-1', status: event });
  await fleet.advanceBy(hours(1));

  expect((await fleet.workflows.describe('checkout', 'A-1'))?.status).toBe(status);
  expect(closedIds).toEqual(closed);
});
