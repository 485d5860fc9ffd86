// With every step declared and an `outage` rule, a four-hour outage of any provider needs no person.
import { ServiceOutage, hours, minutes, poison } from 'pulsework';
import type { ExtendedStep } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { refusedFetch } from '../../support/servers/http-service.js';
import { ids, running, startFleet } from '../../stories/support/story.js';
import { workflow } from './saga-kit.js';

const ORDERS = ids('order', 1_000);
const PROVIDERS = ['quote', 'charge', 'ship', 'refund'] as const;

/** The orders reach the provider that is down. Those of `refund` get there because they are sold out. */
const providerOf = (id: string) => PROVIDERS[ORDERS.indexOf(id) % PROVIDERS.length]!;

it('1,000 sagas end by themselves after an outage of a read, a payment, a shipment or a refund', async () => {
  const refusal = await refusedFetch();
  const effects = new Map<string, string>();
  let isDown = true;
  let refusedCount = 0;
  const order = workflow(
    'order',
    async (flow) => {
      const call = (provider: string, { idempotencyKey }: Pick<ExtendedStep, 'idempotencyKey'>) => {
        if (isDown && provider === providerOf(flow.id)) {
          refusedCount += 1;
          throw refusal;
        }
        effects.set(idempotencyKey, provider);
      };
      const isSoldOut = providerOf(flow.id) === 'refund';
      await flow.step('quote', (step) => call('quote', step), { compensate: 'unnecessary' });
      await flow.step('charge', (step) => call('charge', step), { compensate: (_, step) => call('refund', step) });
      await flow.step('ship', (step) => (isSoldOut ? poison('sold out') : call('ship', step)), {
        compensate: 'impossible',
      });
    },
    { outage: [{ dependency: 'network', errors: [ServiceOutage] }] },
  );
  const fleet = await startFleet(running(order));
  const countByStatus = async () => {
    const records = await fleet.workflows.list({ name: 'order', limit: ORDERS.length });
    return Object.fromEntries(
      Map.groupBy(records, ({ status }) => status)
        .entries()
        .map(([status, { length }]) => [status, length]),
    );
  };
  for (const id of ORDERS) await fleet.workflows.start(order, { id, input: null });

  await fleet.advanceBy(hours(4));
  expect(await countByStatus()).toEqual({ running: 1_000 });
  isDown = false;
  await fleet.advanceBy(minutes(10));

  expect(await countByStatus()).toEqual({ completed: 750, failed: 250 });
  const countOf = (provider: string) => [...effects.values()].filter((each) => each === provider).length;
  expect(PROVIDERS.map(countOf)).toEqual([1_000, 1_000, 750, 250]);
  // A probe of each run once a minute would make 240,000 calls.
  expect(refusedCount).toBeLessThan(10_000);
}, 300_000);
