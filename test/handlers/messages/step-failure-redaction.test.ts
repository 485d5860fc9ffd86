// The `redact` option of a handler, applied to the failure that it reports for a remote step.
import { defineHandler, type Delivery } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { stepFailure, workflowEvents } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { Order, START, charges } from '../../support/workflow/charging.js';

it.each([
  { name: 'the delivery', requestOf: (delivery: Delivery) => delivery, shown: 'card [redacted] is stolen' },
  { name: 'only its properties', requestOf: ({ properties }: Delivery) => ({ properties }), shown: 'is stolen' },
])('stepFailure with $name fails the step with $shown', async ({ requestOf, shown }) => {
  const bank = defineHandler({
    name: 'charge',
    source: charges,
    subscription: 'bank',
    publishes: [workflowEvents('order')],
    redact: [/4242/],
    handle: (delivery) => stepFailure(requestOf(delivery), 'card 4242 is stolen', { retry: false }),
  });
  await using test = await testWorkflow(Order, { handlers: [bank] });

  await test.start(Order, START);

  await expect(test.result(Order, 'A-1')).rejects.toThrow(shown);
});
