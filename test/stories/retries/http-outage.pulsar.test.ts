// The first sample of "Pause while a dependency is down" in docs/guides/handlers/retries.md, on Pulsar.
import { wire } from 'pulsework/wire';
import { expect } from 'vitest';
import { stoppedService } from '../../support/servers/http-service.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';
import { THREE_ORDERS, startOrderWorker } from '../support/real-outages.js';
import { loadRecipe } from '../support/runbook-commands.js';

test('refused and reset connections dead-letter no valid order, and a bug does', async ({ pulsar }) => {
  await using warehouse = await stoppedService();
  const sample = loadRecipe('retries', 'reservations.ts', { warehouseUrl: warehouse.url });
  const orders = pulsar.newTopic();
  const worker = await startOrderWorker((sample as { Reservations: new () => object }).Reservations, {
    transport: wire({ serviceUrl: pulsar.serviceUrl }),
    topics: (name) => (name === 'orders' ? orders : name),
  });

  for (const id of THREE_ORDERS) await worker.place({ id, items: [id] });
  await worker.failures(1);
  warehouse.behaviour = 'reset';
  await warehouse.listen();
  await expect.poll(() => warehouse.requestCount).toBeGreaterThan(0);
  warehouse.behaviour = 'answer';
  await worker.place({ id: 'without items' });

  await expect.poll(() => worker.deadLetters).toEqual(['without items']);
  await worker.successes(3);
  expect(warehouse.bodies.toSorted()).toEqual(['["A"]', '["B"]', '["C"]']);
});
