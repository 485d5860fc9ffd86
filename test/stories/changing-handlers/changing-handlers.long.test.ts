// The changes of docs/guides/handlers/changing-handlers.md, rolled out and back on three workers with work in flight.
import {
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  fixedBackoff,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  on,
  poison,
  retryAfter,
  seconds,
  success,
  table,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { rateLimit } from 'pulsework/plugins';
import { memoryOutbox, type FleetProcess, type TestFleet } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { ids, startFleet } from '../support/story.js';
import { awaitOutcomeOfEach } from '../../support/outcome-of-each.js';

const orders = topic<string>('orders');
const receipts = topic<string>('receipts');
const ORDERED = { type: 'key-shared', ordering: 'key' } as const;
const CUSTOM = { retryTopic: 'billing-retries' };
const INDEX = 'persistent://public/default/pulsework-index-billing-RETRY';

type Settings = HandlerOptions & { batch?: { maxMessages: number }; name?: string };
class BankBusy extends Error {}

/** Each order takes two seconds. Half of the orders fail once, and their retries are due after the rollout. */
function shop() {
  const placed: string[] = [];
  const failOnce = new Set<string>();
  const charged: string[] = [];
  const chargeOn =
    (process: FleetProcess, settings: Settings) =>
    async ({ payload }: Delivery<string>): Promise<Outcome> => {
      await process.sleep(seconds(2));
      if (failOnce.delete(payload)) return retryAfter(minutes(1));
      if (payload.startsWith('bad')) return poison('unknown card');
      charged.push(payload);
      return settings.effects === undefined ? success(receipts.message(payload)) : success();
    };
  const release =
    ({ batch, ...settings }: Settings) =>
    (process: FleetProcess) => {
      const common = { name: 'charge', source: orders, subscription: 'billing', ...settings };
      const handle = chargeOn(process, settings);
      const handler =
        batch === undefined
          ? defineHandler({ ...common, handle })
          : defineHandler({ ...common, batch, handle: (deliveries) => awaitOutcomeOfEach(deliveries, handle) });
      return { handlers: [handler] };
    };
  async function place(fleet: TestFleet) {
    for (const [index, id] of ids(`order-${placed.length}`, 7).entries()) {
      placed.push(id);
      if (index % 3 === 0 || index === 1) failOnce.add(id);
      await fleet.publish(orders, id, { key: `customer-${index}` });
    }
    await fleet.advanceBy(seconds(1));
  }
  async function expectAllCharged(fleet: TestFleet) {
    await fleet.advanceBy(minutes(20));
    expect(charged.toSorted()).toEqual(placed.toSorted());
  }
  return { charged, chargeOn, release, place, expectAllCharged };
}

/** The settings that switch each option on. Both releases have those of `base`. A new option must be added here. */
const CHANGES: Record<keyof HandlerOptions | 'batch', Settings & { base?: Settings }> = {
  type: { type: 'exclusive' },
  ordering: ORDERED,
  batch: { batch: { maxMessages: 3 } },
  initialPosition: { initialPosition: 'latest' },
  concurrency: { concurrency: 1 },
  prefetch: { prefetch: 1 },
  consumer: { consumer: { priorityLevel: 1 } },
  maxPendingSettlements: { maxPendingSettlements: 0 },
  maxPendingSettlementBytes: { maxPendingSettlementBytes: 1 },
  redelivery: { redelivery: { maxDeliveries: 2 } },
  timeoutMs: { timeoutMs: seconds(5) },
  abandonAfterMs: { abandonAfterMs: 100, base: { timeoutMs: seconds(5) } },
  ackTimeoutMs: { ackTimeoutMs: seconds(5) },
  ackTimeoutBackoff: { ackTimeoutBackoff: fixedBackoff(100), base: { ackTimeoutMs: seconds(5) } },
  onError: { onError: [on(BankBusy, poison)] },
  outage: { outage: [{ dependency: 'bank', errors: [BankBusy] }] },
  idempotent: {
    idempotent: idempotent(orders, {
      key: ({ payload }) => payload,
      scope: 'orders',
      store: memoryIdempotencyStore(),
      ttlMs: days(1),
    }),
  },
  effects: {
    effects: effects(orders, {
      key: brokerMessageKey,
      scope: 'orders',
      store: memoryOutbox().effects(),
      ttlMs: days(1),
    }),
  },
  transactional: { transactional: true },
  tables: { tables: [table(topic('prices'))] },
  publishes: { publishes: [receipts] },
  deadLetter: { deadLetter: 'block' },
  onDeadLetter: { onDeadLetter: 'block-key', base: ORDERED },
  orderedNegativeAck: { orderedNegativeAck: 'disabled', base: ORDERED },
  unmatched: { unmatched: 'skip' },
  deadLetterTopic: { deadLetterTopic: 'failed-orders' },
  deadLetterSubscription: { deadLetterSubscription: 'operators' },
  onDeadLetterRefused: { onDeadLetterRefused: { fallbackTopic: 'rejected-letters' } },
  retryTopic: { retryTopic: true },
  delayedDelivery: { delayedDelivery: 'client' },
  maxHeld: { maxHeld: 1 },
  maxHeldBytes: { maxHeldBytes: 1 },
  maxPayloadBytes: { maxPayloadBytes: 100 },
  maxLaneMessages: { maxLaneMessages: 1, base: ORDERED },
  fairness: { fairness: { by: () => 'all', maxConcurrent: 1 } },
  deliveryPause: { deliveryPause: {} },
  redact: { redact: () => 'hidden' },
  get plugins() {
    return { plugins: [rateLimit({ perSecond: 1 })] };
  },
};

it.each(Object.keys(CHANGES) as (keyof typeof CHANGES)[])(
  'switching %s on and off charges each order once',
  async (option) => {
    const { release, place, expectAllCharged } = shop();
    const off = release(CHANGES[option].base ?? {});
    const switchedOn = (process: FleetProcess) => {
      const { base, ...settings } = CHANGES[option];
      return release({ ...base, ...settings })(process);
    };
    const fleet = await startFleet(off);
    const bad = ids('bad', 6);
    for (const [step, key] of bad.entries()) {
      await fleet.publish(orders, key, { key });
      await place(fleet);
      await fleet.deploy(step < 3 ? switchedOn : off, { workers: 1 });
    }

    await expectAllCharged(fleet);
    expect(
      fleet
        .deadLetters(orders)
        .map(({ payload }) => String(payload))
        .toSorted(),
    ).toEqual(bad);
    expect(fleet.workers.flatMap(({ runtime }) => runtime.health())).toMatchObject(
      Array(3).fill({ state: 'running', backlog: 0 }),
    );
  },
);

describe('remove or rename a retry topic', () => {
  it.each<[Settings, Settings]>([
    [{ retryTopic: true }, ORDERED],
    [{ retryTopic: true }, CUSTOM],
    [CUSTOM, {}],
    [CUSTOM, { retryTopic: true }],
    [CUSTOM, { retryTopic: 'later', name: 'collect' }],
  ])('after %j, a release with %j finishes the old retries', async (before, settings) => {
    const { release, place, expectAllCharged } = shop();
    const fleet = await startFleet(release(before));
    await place(fleet);
    await fleet.deploy(release(settings));
    await expectAllCharged(fleet);
  });

  it.each([
    [true, 'orders-billing-RETRY'],
    ['later', 'later'],
  ])('workers that never restart finish the retries of a canary with retryTopic: %s', async (retryTopic, name) => {
    const { release, place, expectAllCharged } = shop();
    const fleet = await startFleet(release({}));
    await fleet.scale(4, release({ retryTopic }));
    await place(fleet);
    await fleet.scale(3);
    expect(fleet.published(name)).not.toEqual([]);
    await expectAllCharged(fleet);
  });

  it('restarts do not add records to the retry index, and a pattern handler does not read it', async () => {
    const { release } = shop();
    const seen: string[] = [];
    const audit = defineHandler({
      name: 'audit',
      subscription: 'audit',
      source: { pattern: /.*/ },
      handle: (delivery) => (seen.push(delivery.topic), success()),
    });
    const fleet = await startFleet((process) => ({ handlers: [...release(CUSTOM)(process).handlers, audit] }));
    await fleet.restart();
    await fleet.advanceBy(minutes(2));
    expect(fleet.broker.stats(INDEX).subscriptions.get('billing')?.backlog).toBe(1);
    expect(seen).toEqual([]);
  });

  it('a handler without a retry topic creates no retry index and logs no warning', async () => {
    const fleet = await startFleet(shop().release({}));
    await fleet.advanceBy(minutes(2));
    expect(fleet.broker.topics()).not.toContain(INDEX);
    expect(fleet.logs.filter(({ level }) => level === 'warn')).toEqual([]);
  });

  it('the halves of a split handler warn instead of taking the retries of each other', async () => {
    const refunds = topic<string>('refunds');
    const handled: string[] = [];
    const common = { subscription: 'billing', deadLetterTopic: 'failed' };
    const whole = defineHandler({
      ...common,
      ...CUSTOM,
      name: 'all',
      source: [orders, refunds],
      handle: () => retryAfter(minutes(1)),
    });
    const halves = [orders, refunds].map((source) =>
      defineHandler({ ...common, name: source.name, source, handle: () => (handled.push(source.name), success()) }),
    );
    const fleet = await startFleet({ handlers: [whole] });
    await fleet.publish(refunds, 'A');
    await fleet.deploy({ handlers: halves });
    await fleet.advanceBy(minutes(2));
    expect(handled).toEqual([]);
    expect(fleet.logs.map(({ message }) => message).join()).toContain('add a handler with this topic as its source');
  });

  it.each([true, 'later'])('a Failover release warns about the retries of retryTopic: %s', async (retryTopic) => {
    const { release, place } = shop();
    const fleet = await startFleet(release({ retryTopic }));
    await place(fleet);
    await fleet.deploy(release({ type: 'failover' }));
    expect(fleet.logs.map(({ message }) => message).join()).toContain('add a handler with this topic as its source');
  });

  it('a second handler finishes a retry topic with a custom name', async () => {
    const { release, chargeOn, place, expectAllCharged } = shop();
    const fleet = await startFleet(release({ retryTopic: 'billing-retries' }));
    await place(fleet);
    await fleet.deploy((process) => {
      const oldRetries = defineHandler({
        name: 'old-retries',
        source: topic<string>('billing-retries'),
        subscription: 'billing',
        deadLetterTopic: 'orders-billing-DLQ',
        handle: chargeOn(process, {}),
      });
      return { handlers: [...release({})(process).handlers, oldRetries] };
    });
    await expectAllCharged(fleet);
  });
});

describe('change the subscription type', () => {
  it('a new worker says why it stands by, and a rollback halfway loses nothing', async () => {
    const { release, place, expectAllCharged } = shop();
    const shared = release({});
    const fleet = await startFleet(shared);
    await place(fleet);
    await fleet.deploy(release(ORDERED), { workers: 2, pauseMs: minutes(1) });
    const reason = expect.stringContaining('standing by');
    expect(fleet.worker(1).runtime.health()).toMatchObject([{ state: 'degraded', reason }]);
    expect(fleet.worker(1).runtime.stalls()).toMatchObject([{ handler: 'charge', reason }]);
    await place(fleet);
    await fleet.deploy(shared);
    await expectAllCharged(fleet);
  });

  it('a worker that is paused while it stands by stays paused when it takes over', async () => {
    const { charged, release, place, expectAllCharged } = shop();
    const fleet = await startFleet(release({ type: 'exclusive' }));
    const standbys = [2, 3].map((worker) => fleet.worker(worker).runtime.subscription('billing', 'orders'));
    for (const standby of standbys) standby.pause();
    fleet.worker(1).crash();
    await place(fleet);
    await fleet.advanceBy(minutes(1));
    expect(charged).toEqual([]);
    for (const standby of standbys) standby.resume();
    await expectAllCharged(fleet);
  });
});

describe('rename a handler', () => {
  it('a pause lasts through the rename, and ends under the new name', async () => {
    const { charged, release, place, expectAllCharged } = shop();
    const named = (name: string) => (process: FleetProcess) => ({ ...release({ name })(process), status: true });
    const fleet = await startFleet(named('charge'));
    const target = { subscription: 'billing', sources: ['persistent://public/default/orders'] };
    const command = async (action: string, handler: string) => {
      await fleet.publish('pulsework-control', {
        format: 1,
        id: action,
        atMs: fleet.clock.now(),
        action,
        handler,
        ...target,
      });
      await fleet.advanceBy(seconds(1));
    };
    await command('pause', 'charge');
    await place(fleet);
    await fleet.deploy(named('collect'));
    expect(charged).toEqual([]);
    await command('resume', 'collect');
    await expectAllCharged(fleet);
  });

  it('a class that keeps its handler name keeps its idempotency records and its message ids', async () => {
    const once = idempotent(orders, {
      key: ({ payload }) => payload,
      scope: 'orders',
      store: memoryIdempotencyStore(),
      ttlMs: days(1),
    });
    const charged: string[] = [];
    const collect = ({ payload }: Delivery<string>) => (charged.push(payload), success(receipts.message(payload)));
    @Handler({ subscription: 'billing', idempotent: once })
    class Billing {
      @Subscribe(orders)
      charge(delivery: Delivery<string>) {
        return collect(delivery);
      }
    }
    @Handler({ name: 'Billing', subscription: 'billing', idempotent: once })
    class Payments extends Billing {}
    const fleet = await startFleet({ handlers: [Billing] });
    await fleet.publish(orders, 'A');
    await fleet.deploy({ handlers: [Payments] });
    for (const id of ['A', 'B']) await fleet.publish(orders, id);
    await fleet.advanceBy(seconds(1));

    expect(charged).toEqual(['A', 'B']);
    expect(
      fleet.published(receipts).map(({ properties }) => properties['pulsework-message-id']?.split('/')[1]),
    ).toEqual(Array(3).fill('Billing.charge'));
  });
});

it.each([
  ['billing', 3],
  ['loyalty', 0],
])('a second handler with an inbox in scope %s makes %i workers warn', async (secondScope, warnings) => {
  const store = memoryOutbox().effects();
  const handlers = Object.entries({ billing: 'billing', loyalty: secondScope }).map(([name, scope]) => {
    const inbox = effects(orders, { key: brokerMessageKey, store, scope, ttlMs: days(1) });
    return defineHandler({ name, source: orders, subscription: name, effects: inbox, handle: () => success() });
  });
  const fleet = await startFleet({ handlers });
  expect(fleet.logs.filter(({ message }) => message.includes('share an idempotency scope'))).toHaveLength(warnings);
});
