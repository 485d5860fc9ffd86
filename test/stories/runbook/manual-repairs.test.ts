// The recipes of the runbook for repairs that no command offers: skipping a compensation, and pausing one tenant.
import { dependencyDown, hours, minutes, poison, seconds } from 'pulsework';
import { Handler } from 'pulsework/decorators';
import { Handlers } from 'pulsework/operations';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { loadRecipe } from '../support/runbook-commands.js';
import { startOrders, statuses } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

type Checkout = (flow: ExtendedFlow, id: string) => Promise<unknown>;

const releaseOf = (run: Checkout) => running(defineWorkflow({ name: 'checkout', version: 1, input: z.string(), run }));

function fixOf(shop: object) {
  const sample = loadRecipe('repair-workflows', 'refunded-by-hand.ts', { shop }) as {
    Checkout: new () => { run: Checkout };
  };
  return running(sample.Checkout);
}

/** Starts the order `A-1`, whose shipment fails and whose refund the bank rejects. */
async function startFailedRefund(answerRefund: () => unknown = () => Promise.reject(new Error('bank error'))) {
  const done: string[] = [];
  const shop = {
    reserve: () => done.push('reserve'),
    release: () => done.push('release'),
    charge: () => done.push('charge'),
    refund: answerRefund,
    ship: () => poison('no courier'),
  };
  const fleet = await startFleet(
    releaseOf(async (flow) => {
      await flow.step('reserve', shop.reserve, { compensate: shop.release });
      await flow.step('charge', shop.charge, { compensate: shop.refund });
      await flow.step('ship', shop.ship);
    }),
  );
  await startOrders(fleet, 'checkout', ['A-1']);
  return { fleet, done, fix: fixOf(shop) };
}

it.each([
  { state: 'stuck', afterMs: minutes(90), pauses: false },
  { state: 'running', afterMs: seconds(5), pauses: true },
  { state: 'stuck', afterMs: minutes(90), pauses: true },
])('a $state run skips the refund that was made by hand (paused: $pauses)', async ({ state, afterMs, pauses }) => {
  const { fleet, done, fix } = await startFailedRefund();
  await fleet.advanceBy(afterMs);
  expect(await statuses(fleet, 'checkout')).toEqual([state]);
  if (pauses) await fleet.workflows.pause('checkout', 'A-1');

  await fleet.deploy(fix);
  await fleet.workflows.unpause('checkout', 'A-1');
  if (state === 'stuck') await fleet.workflows.resume('checkout', 'A-1');
  await fleet.advanceBy(minutes(5));

  expect([await statuses(fleet, 'checkout'), done]).toEqual([['failed'], ['reserve', 'charge', 'release']]);
});

it.each([
  { state: 'running', afterMs: seconds(5) },
  { state: 'stuck', afterMs: hours(3) },
])(
  'an order that was refunded by hand while $state at its point of no return does not ship',
  async ({ state, afterMs }) => {
    const done: string[] = [];
    const actions = ['reserve', 'release', 'charge', 'refund', 'ship'];
    const shop = Object.fromEntries(actions.map((action) => [action, () => void done.push(action)]));
    const fleet = await startFleet(
      releaseOf(async (flow) => {
        await flow.step('reserve', shop['reserve']!, { compensate: shop['release']! });
        await flow.step('charge', shop['charge']!, { compensate: shop['refund']! });
        await flow.step('ship', () => Promise.reject(new Error('courier error')), { compensate: 'impossible' });
      }),
    );
    await startOrders(fleet, 'checkout', ['A-1']);
    await fleet.advanceBy(afterMs);
    expect(await statuses(fleet, 'checkout')).toEqual([state]);

    await fleet.workflows.pause('checkout', 'A-1');
    await fleet.deploy(fixOf(shop));
    await fleet.workflows.cancel('checkout', 'A-1');
    await fleet.workflows.unpause('checkout', 'A-1');
    if (state === 'stuck') await fleet.workflows.resume('checkout', 'A-1');
    await fleet.advanceBy(minutes(30));

    expect([await statuses(fleet, 'checkout'), done]).toEqual([['cancelled'], ['reserve', 'charge', 'release']]);
  },
);

it('a terminated run leaves its remaining compensations to the operator', async () => {
  const { fleet, done } = await startFailedRefund();
  await fleet.advanceBy(minutes(90));

  await fleet.workflows.terminate('checkout', 'A-1');
  await fleet.advanceBy(minutes(1));

  expect([await statuses(fleet, 'checkout'), done]).toEqual([['terminated'], ['reserve', 'charge']]);
});

it('a compensation that reports an outage waits for the provider', async () => {
  let isDown = true;
  const { fleet, done } = await startFailedRefund(() => (isDown ? dependencyDown('bank') : undefined));
  await fleet.advanceBy(hours(2));
  expect(await statuses(fleet, 'checkout')).toEqual(['running']);

  isDown = false;
  await fleet.advanceBy(minutes(90));

  expect([await statuses(fleet, 'checkout'), done]).toEqual([['failed'], ['reserve', 'charge', 'release']]);
});

it('runs that are cancelled during a pause of their type compensate, and start no further step', async () => {
  const done: string[] = [];
  const fleet = await startFleet(
    releaseOf(async (flow) => {
      await flow.step('reserve', () => done.push('reserve'), { compensate: () => done.push('release') });
      await flow.sleep('pack', minutes(2));
      await flow.step('ship', () => done.push('ship'));
    }),
  );
  await startOrders(fleet, 'checkout', ['A-1']);
  await fleet.workflows.pauseType('checkout');
  await fleet.advanceBy(seconds(10));
  await startOrders(fleet, 'checkout', ['A-2']);
  await fleet.advanceBy(minutes(5));

  await fleet.workflows.cancel('checkout', 'A-1');
  await fleet.workflows.cancel('checkout', 'A-2');
  await fleet.workflows.resumeType('checkout');
  await fleet.advanceBy(minutes(1));

  expect([await statuses(fleet, 'checkout'), done]).toEqual([['cancelled'], ['reserve', 'release']]);
});

it('a parked tenant waits while the others are served, and keeps its order', async () => {
  const sent: string[] = [];
  const sendMail = (address: string) => sent.push(address);
  const { Mailer } = loadRecipe('tenants', 'parking-mailer.ts', { sendMail }) as { Mailer: new () => object };
  Handler({ subscription: 'mailer', type: 'key-shared', ordering: 'key' })(Mailer);
  const fleet = await startFleet({ handlers: [Mailer], status: true });
  const control = (action: 'pause' | 'resume') =>
    fleet.operate((config, transport) => new Handlers({ ...config, transport })[action]('Mailer.sendParked'));
  await control('pause');

  for (const number of [1, 2, 3]) {
    for (const tenant of ['north', 'south']) {
      await fleet.publish('mails', `${tenant} ${number}`, { key: tenant, properties: { tenant } });
    }
  }
  await fleet.advanceBy(minutes(1));
  expect(sent.splice(0)).toEqual(['south 1', 'south 2', 'south 3']);

  await control('resume');
  await fleet.advanceBy(minutes(1));
  expect(sent).toEqual(['north 1', 'north 2', 'north 3']);
});
