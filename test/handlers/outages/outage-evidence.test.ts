// Which successes show that a dependency is back, so that a message that still reports an outage uses its attempts.
import {
  days,
  defineHandler,
  dependencyDown,
  effects,
  fixedBackoff,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  seconds,
  success,
  type Delivery,
  type HandlerOptions,
} from 'pulsework';
import { memoryOutbox, type TestFleet } from 'pulsework/testing';
import { stepResult, workflowEvents } from 'pulsework/workflow';
import { describe, expect, it, vi } from 'vitest';
import { billing, orders, placeOrders } from '../../stories/support/shop.js';
import { ids, running, startFleet } from '../../stories/support/story.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

const redelivery = { maxDeliveries: 2, backoff: fixedBackoff(seconds(1)) };
const BY_PAYLOAD = { key: ({ payload }: Delivery) => String(payload), scope: 'charges', ttlMs: days(1) };
const once = (store = memoryIdempotencyStore()) => ({ redelivery, idempotent: idempotent({ ...BY_PAYLOAD, store }) });
const PAID = ids('paid', 6);

function createBank() {
  const bank = {
    isDown: false,
    charged: [] as string[],
    charge: ({ payload }: Delivery<string>) => {
      if (bank.isDown || payload === 'bad') return dependencyDown('bank');
      bank.charged.push(payload);
      return success();
    },
  };
  return bank;
}

async function startWithPaidOrders(release: Parameters<typeof startFleet>[0]) {
  const fleet = await startFleet(release, { workers: 1 });
  await placeOrders(fleet, PAID);
  return fleet;
}

async function placeSlowly(fleet: TestFleet, placed: readonly string[]) {
  for (const id of placed) await placeOrders(fleet, [id]).then(() => fleet.advanceBy(minutes(1)));
}

const deadLettered = (fleet: TestFleet) => fleet.deadLetters(orders).map(({ key }) => key);

type Charge = ReturnType<typeof createBank>['charge'];
const inBatches = (charge: Charge, options: HandlerOptions) => ({
  handlers: [
    defineHandler({
      name: 'charge',
      subscription: 'billing',
      source: orders,
      ...options,
      batch: { maxMessages: 4, maxWaitMs: 100 },
      handle: (deliveries) => outcomeOfEach(deliveries, charge),
    }),
  ],
});

describe.each([
  ['idempotent', (charge: Charge) => billing(charge, once())],
  [
    'effects',
    (charge: Charge) =>
      billing(charge, { redelivery, effects: effects({ ...BY_PAYLOAD, store: memoryOutbox().effects() }) }),
  ],
  ['an idempotent batch handler', (charge: Charge) => inBatches(charge, once())],
])('with %s', (_, release) => {
  it('suppressed duplicates cost a valid message no attempts during an outage', async () => {
    const bank = createBank();
    const fleet = await startWithPaidOrders(release(bank.charge));
    bank.isDown = true;
    await placeSlowly(fleet, ['valid', ...PAID]);
    bank.isDown = false;
    await fleet.advanceBy(minutes(2));

    expect([deadLettered(fleet), bank.charged.toSorted()]).toEqual([[], [...PAID, 'valid']]);
  });

  it('new messages among duplicates expose a message that only looks like an outage', async () => {
    const bank = createBank();
    const fleet = await startWithPaidOrders(release(bank.charge));
    await placeSlowly(fleet, ['bad', ...PAID.slice(0, 2), 'valid']);
    await fleet.advanceBy(minutes(2));

    expect([deadLettered(fleet), bank.charged.toSorted()]).toEqual([['bad'], [...PAID, 'valid']]);
  });
});

it('a suppressed probe costs the waiting messages no attempts', async () => {
  const bank = createBank();
  const store = memoryIdempotencyStore();
  const fleet = await startWithPaidOrders(billing(bank.charge, once(store)));
  vi.spyOn(store, 'claim').mockRejectedValueOnce(new Error('connection reset'));
  bank.isDown = true;
  await placeSlowly(fleet, [PAID[0]!, 'valid', 'waiting']);
  bank.isDown = false;
  await fleet.advanceBy(minutes(2));

  expect([deadLettered(fleet), bank.charged.toSorted()]).toEqual([[], [...PAID, 'valid', 'waiting']]);
});

it('a suppressed duplicate shows that the idempotency store is up, and exposes a key that it rejects', async () => {
  const store = memoryIdempotencyStore();
  const claim = store.claim.bind(store);
  vi.spyOn(store, 'claim').mockImplementation((key, ...rest) =>
    key.includes('rejected') ? Promise.reject(new Error('invalid key')) : claim(key, ...rest),
  );
  const fleet = await startWithPaidOrders(billing(createBank().charge, once(store)));
  await placeSlowly(fleet, ['rejected', ...PAID]);

  expect(deadLettered(fleet)).toEqual(['rejected']);
});

it('expired requests of remote steps cost a valid request no attempts during an outage', async () => {
  const bank = createBank();
  const pay = define('pay', (flow) =>
    flow.step(
      'charge',
      { topic: orders, input: flow.id },
      { timeoutMs: flow.id === 'valid' ? days(1) : 1, redelivery: { maxDeliveries: 1 } },
    ),
  );
  function charge(request: Delivery<string>) {
    const outcome = bank.charge(request);
    return outcome.kind === 'success' ? stepResult(request, 'paid') : outcome;
  }
  const service = billing(charge, { redelivery, publishes: [workflowEvents(pay)] });
  const fleet = await startFleet({ ...running(pay), ...service }, { workers: 1 });
  bank.isDown = true;
  await fleet.workflows.start('pay', { id: 'valid', input: null });
  // The other requests arrive during the pause, and expire before the worker tries one.
  await fleet.advanceBy(100);
  for (const id of ids('impatient', 6)) await fleet.workflows.start('pay', { id, input: null });
  await fleet.advanceBy(minutes(5));
  bank.isDown = false;
  await fleet.advanceBy(minutes(2));

  expect([deadLettered(fleet), bank.charged]).toEqual([[], ['valid']]);
});
