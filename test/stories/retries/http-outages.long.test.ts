// "Pause while a dependency is down" in docs/guides/handlers/retries.md, with real HTTP clients and a real server.
import axios from 'axios';
import { ServiceOutage, hours, minutes, success, topic, type Delivery } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { testRuntime } from 'pulsework/testing';
import type { defineWorkflow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { HttpService, refusedFetch, stoppedService } from '../../support/servers/http-service.js';
import { THREE_ORDERS, startOrderWorker } from '../support/real-outages.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { ids, running, startFleet } from '../support/story.js';

function withFetch(warehouseUrl: string, declared: object = {}): new () => object {
  const sample = loadRecipe('retries', 'reservations.ts', { warehouseUrl, ...declared });
  return (sample as { Reservations: new () => object }).Reservations;
}

function withAxios(warehouseUrl: string): new () => object {
  @Handler({ subscription: 'reservations', outage: [{ dependency: 'warehouse', errors: [ServiceOutage] }] })
  class Reservations {
    @Subscribe(topic<{ id: string; items: string[] }>('orders'))
    async reserve({ payload: { id, items } }: Delivery<{ id: string; items: string[] }>) {
      await axios.put(`${warehouseUrl}/reservations/${id}`, [...items], { proxy: false });
      return success();
    }
  }
  return Reservations;
}

describe.each([
  { client: 'fetch', handlerFor: withFetch },
  { client: 'axios', handlerFor: withAxios },
])('a handler that calls $client', ({ handlerFor }) => {
  it.for(['refuse', 'reset', 'close'] as const)(
    'dead-letters only the order with a bug while connections %s',
    async (fault) => {
      await using warehouse = await HttpService.start();
      const worker = await startOrderWorker(handlerFor(warehouse.url));
      if (fault === 'refuse') await warehouse.stop();
      else warehouse.behaviour = fault;

      for (const id of THREE_ORDERS) await worker.place({ id, items: [id] });
      await worker.failures(1);
      if (fault === 'refuse') await warehouse.listen();
      warehouse.behaviour = 'answer';
      await worker.place({ id: 'without items' });

      await expect.poll(() => worker.deadLetters).toEqual(['without items']);
      await worker.successes(3);
      expect(warehouse.bodies.toSorted()).toEqual(['["A"]', '["B"]', '["C"]']);
    },
  );
});

it('the sample pauses while a gateway answers 503', async () => {
  await using warehouse = await HttpService.start();
  warehouse.behaviour = 503;
  const worker = await startOrderWorker(withFetch(warehouse.url));

  await worker.place({ id: 'A', items: ['A'] });
  await worker.failures(1);
  warehouse.behaviour = 'answer';

  await worker.successes(1);
  expect(worker.deadLetters).toEqual([]);
});

it('three workers with the sample keep every order through 20 minutes of refusals and a crash', async () => {
  // Virtual time does not wait for sockets, so each call fails with the error of one real refusal.
  const refusal = await refusedFetch();
  const reserved = new Set<string>();
  let isDown = true;
  const fetch = (url: string) => {
    if (isDown) throw refusal;
    reserved.add(url);
    return new Response();
  };
  const fleet = await startFleet({ handlers: [withFetch('', { fetch })] });

  for (const id of ids('order', 20)) await fleet.publish('orders', { id, items: [id] });
  await fleet.advanceBy(minutes(10));
  fleet.worker(1).crash();
  await fleet.advanceBy(minutes(10));
  isDown = false;
  await fleet.publish('orders', { id: 'without items' });
  await fleet.advanceBy(hours(1));

  expect(reserved.size).toBe(20);
  expect(fleet.deadLetters('orders').map(({ payload }) => payload)).toEqual([{ id: 'without items' }]);
});

it('the workflow of the steps guide outlasts a refused and a reset fetch, and a bug uses its attempts', async () => {
  await using warehouse = await stoppedService();
  let calls = 0;
  const reserve = async (url: string) => {
    calls += 1;
    if (calls === 18) await warehouse.listen();
    warehouse.behaviour = calls < 20 ? 'reset' : 'answer';
    await fetch(url, { method: 'PUT', body: 'A' });
  };
  const { Reservation: reservation } = loadRecipe('workflow-steps', 'reservation.ts', { stock: { reserve } }) as {
    Reservation: ReturnType<typeof defineWorkflow>;
  };
  await using kit = await testRuntime(running(reservation));
  const endOf = async (id: string, input: string) => {
    await kit.workflows.start(reservation, { id, input });
    const statusAfterWait = async () => {
      await kit.clock.advanceBy(minutes(1));
      return (await kit.workflows.describe(reservation, id))?.status;
    };
    await expect.poll(statusAfterWait).toMatch(/completed|stuck/);
    return statusAfterWait();
  };

  expect(await endOf('valid', warehouse.url)).toBe('completed');
  expect(await endOf('bug', 'no URL')).toBe('stuck');
  expect(warehouse.bodies).toEqual(['A']);
});
