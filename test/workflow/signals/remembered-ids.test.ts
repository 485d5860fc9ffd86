// A workflow remembers a limited number of event ids across its runs. The replies of remote steps do not count.
import { defineHandler, minutes, topic } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, stepResult, workflowEvents } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { MAX_CONSUMED_EVENT_IDS } from '../../../src/ports/workflow/workflow-state.js';

it('a repeated signal is ignored after many remote steps and continueAsNew', async () => {
  const entries = topic<number>('entries');
  const ledger = defineHandler({
    name: 'ledger',
    source: entries,
    subscription: 'ledger',
    publishes: [workflowEvents('account')],
    handle: (delivery) => stepResult(delivery),
  });
  const account = defineWorkflow({
    name: 'account',
    version: 1,
    input: z.null(),
    signals: { pay: z.string() },
    async run(flow): Promise<string> {
      const payment = await flow.signal('pay');
      if (flow.run > 1) return payment;
      for (let input = 0; input < MAX_CONSUMED_EVENT_IDS; input++) await flow.step('book', { topic: entries, input });
      return flow.continueAsNew(null);
    },
  });
  const kit = await testRuntime({
    handlers: [ledger],
    workflows: { store: memoryWorkflowStore(), definitions: [account] },
  });
  onTestFinished(() => kit.close());
  const handle = await kit.workflows.start(account, { id: 'A', input: null });

  for (const eventId of ['first', 'first', 'second']) {
    await handle.signal('pay', eventId, { eventId });
    await kit.advanceBy(minutes(1));
  }

  expect(await handle.result()).toBe('second');
});
