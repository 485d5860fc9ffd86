// Three workers ride out a bank that hangs, answers slowly or refuses connections, in virtual time.
import {
  days,
  defineHandler,
  dependencyDown,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  seconds,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type IdempotencyStore,
} from '../../../src/index.js';
import { testFleet, type FleetProcess } from '../../../src/testing.js';
import { scattered } from '../../support/seeded.js';
import type { Campaign } from '../campaign.js';

const ORDER_COUNT = 120;
const KEY_COUNT = 24;
const TIMEOUT_MS = seconds(20);
const ORDERED = { type: 'key-shared', ordering: 'key' } as const;

const SHAPES = (['hangs', 'is slow', 'refuses'] as const).flatMap((fault) =>
  (['plain', 'batch', 'ordered', 'ordered batch'] as const).flatMap((handler) =>
    [TIMEOUT_MS, undefined].flatMap((timeoutMs) =>
      (['outage rule', 'dependencyDown'] as const).flatMap((report) =>
        [false, true].map((isIdempotent) => ({ fault, handler, timeoutMs, report, isIdempotent })),
      ),
    ),
  ),
);
type Shape = (typeof SHAPES)[number];

const orders = topic<number>('orders');

class BankUnavailable extends Error {}

class Bank {
  readonly charged: number[] = [];
  failedCalls = 0;
  fault: Shape['fault'] | undefined;

  constructor(private readonly random: () => number) {}

  /** Reports every failed request as `BankUnavailable`, also an aborted one. A call that hangs is reset after 40 minutes. */
  async charge(ids: readonly number[], signal: AbortSignal, { sleep }: FleetProcess): Promise<void> {
    const { fault } = this;
    await sleep(this.#latencyMs(), signal).catch(() => undefined);
    if (signal.aborted || fault === 'hangs' || fault === 'refuses') {
      this.failedCalls++;
      throw new BankUnavailable('the request failed');
    }
    this.charged.push(...ids);
  }

  /** A slow bank answers a fifth of its calls within the timeout. */
  #latencyMs(): number {
    if (this.fault === 'hangs') return minutes(40);
    return Math.round(this.fault === 'is slow' ? seconds(10 + 50 * this.random()) : 200 * this.random());
  }
}

function billing(shape: Shape, bank: Bank, store: IdempotencyStore, worker: FleetProcess) {
  const hasRule = shape.report === 'outage rule';
  const options: HandlerOptions = {
    ...(shape.handler.startsWith('ordered') && ORDERED),
    timeoutMs: shape.timeoutMs,
    outage: hasRule ? [{ dependency: 'bank', errors: [BankUnavailable] }] : undefined,
    idempotent: shape.isIdempotent
      ? idempotent({ key: ({ payload }) => String(payload), scope: 'once', store, ttlMs: days(1) })
      : undefined,
  };
  const charge = async (deliveries: readonly Delivery<number>[]) => {
    try {
      const ids = deliveries.map(({ payload }) => payload);
      await bank.charge(ids, deliveries[0]!.signal, worker);
      return success();
    } catch (error) {
      if (hasRule) throw error;
      return dependencyDown('bank');
    }
  };
  const common = { name: 'charge', subscription: 'billing', source: orders, ...options };
  return shape.handler.endsWith('batch')
    ? defineHandler({ ...common, batch: { maxMessages: 16 }, handle: charge })
    : defineHandler({ ...common, handle: (delivery) => charge([delivery]) });
}

function* findViolations(shape: Shape, charged: readonly number[], deadLetterCount: number): Generator<string> {
  if (deadLetterCount > 0) yield `${deadLetterCount} valid orders became dead letters`;
  const distinct = [...new Set(charged)];
  if (distinct.length < ORDER_COUNT) yield `${distinct.length} of ${ORDER_COUNT} orders were charged`;
  if (!shape.handler.startsWith('ordered')) return;
  for (const [index, id] of distinct.entries()) {
    if (distinct.indexOf(id - KEY_COUNT) > index) yield `order ${id} overtook order ${id - KEY_COUNT}`;
  }
}

const totals = { orders: 0, failedCalls: 0 };

export const failingDependencyCampaign: Campaign = {
  name: 'failing-dependency',
  says: 'a dependency hangs, is slow or refuses for up to an hour; no valid message of a handler that reports it is dead-lettered',
  defaultRuns: SHAPES.length,
  async run(seed) {
    const shape = SHAPES[seed % SHAPES.length]!;
    const random = scattered(seed);
    const bank = new Bank(random);
    const store = memoryIdempotencyStore();
    const fleet = await testFleet((worker) => ({ status: false, handlers: [billing(shape, bank, store, worker)] }));
    try {
      const firstOrderOfOutage = Math.floor(random() * KEY_COUNT);
      for (let id = 0; id < ORDER_COUNT; id++) {
        if (id === firstOrderOfOutage) bank.fault = shape.fault;
        await fleet.publish(orders, id, { key: `account-${id % KEY_COUNT}` });
        if (random() < 0.1) await fleet.advanceBy(Math.round(seconds(30) * random()));
      }
      await fleet.advanceBy(minutes(25 + Math.round(30 * random())));
      bank.fault = undefined;
      for (let waited = 0; waited < 60 && new Set(bank.charged).size < ORDER_COUNT; waited++) {
        await fleet.advanceBy(minutes(1));
      }
      totals.orders += ORDER_COUNT;
      totals.failedCalls += bank.failedCalls;
      const violations = findViolations(shape, bank.charged, fleet.deadLetters(orders).length);
      return [...violations].map((text) => `${JSON.stringify(shape)}: ${text}`);
    } finally {
      await fleet.close();
    }
  },
  summary: () => `${totals.orders} orders, ${totals.failedCalls} failed calls`,
};
