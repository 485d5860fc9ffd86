// The worker: runs the workflows and relays the outbox.
import { defineConfig, type PulseworkConfig } from 'pulsework/operations';
import { Workflow, signalOn, startOn, type ExtendedFlow } from 'pulsework/workflow';
import { fulfilment, invoice, ordersPlaced, parcelsSent } from './contracts.js';
import type { Database } from './database.js';

export function workerConfig(database: Database): PulseworkConfig {
  @Workflow(fulfilment.name, {
    ...fulfilment,
    triggers: [
      // The API commits this message with the order, so each stored order gets one workflow.
      startOn(ordersPlaced, { id: ({ payload }) => payload.id }),
      signalOn(parcelsSent, { signal: 'sent', id: ({ payload }) => payload.orderId }),
    ],
  })
  class Fulfil {
    async run(flow: ExtendedFlow<typeof fulfilment>, { id }: { id: string }) {
      const { tracking } = await flow.signal('sent');
      await flow.step('record tracking', () => database.setTracking(id, tracking));
    }
  }

  @Workflow(invoice.name, invoice)
  class WriteInvoice {
    run(flow: ExtendedFlow<typeof invoice>, { id, cents }: { id: string; cents: number }) {
      return flow.step('write', () => `invoice for ${id}: ${cents} cents`);
    }
  }

  return defineConfig({
    namespace: process.env['PULSEWORK_NAMESPACE'] || 'public/default',
    outbox: database.outbox,
    workflows: { store: database.workflowStore, definitions: [Fulfil, WriteInvoice] },
    onStart: () => database.open(),
    onStop: () => database.close(),
  });
}
