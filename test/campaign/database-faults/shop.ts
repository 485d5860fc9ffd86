// Publishes orders and payments at a steady rate, collects the workers' results and checks them.
import { Runtime, consoleLogger, defineHandler, seconds, success, type Topic } from 'pulsework';
import { wire } from 'pulsework/wire';
import {
  MAX_CONCURRENT_ORDERS,
  PACKING_MS,
  TICK_MS,
  orders,
  payments,
  receipts,
  shipments,
  ticks,
  type Shipment,
  type Tick,
} from './workload.js';

const ORDER_INTERVAL_MS = 2_000;
/** A payment follows its order by this many orders, so that its workflow waits for it. */
const PAYMENT_LAG = 2;
/** How early a timer or tick may be. A worker's estimate of the store's time is only as exact as a round trip. */
const TOLERANCE_MS = seconds(1);

export class Shop {
  /** The number of orders so far, and so the number of the next one. */
  placed = 0;
  readonly receipts: Set<number> = new Set();
  readonly shipments: Map<number, Shipment> = new Map();
  readonly ticks: Map<number, Tick> = new Map();
  readonly #published: Promise<unknown>[] = [];
  #runtime!: Runtime;
  #timer: NodeJS.Timeout | undefined;

  async open(serviceUrl: string, namespace: string): Promise<void> {
    const collect = <P>(source: Topic<P>, add: (payload: P) => unknown) =>
      defineHandler({
        name: source.name,
        source,
        subscription: 'audit',
        handle: ({ payload }) => (add(payload as P), success()),
      });
    const handlers = [
      collect(receipts, ({ n }) => this.receipts.add(n)),
      collect(shipments, (shipment) => this.shipments.set(shipment.n, shipment)),
      collect(ticks, (tick) => this.ticks.set(tick.scheduledMs, tick)),
    ];
    const logger = consoleLogger({ level: 'error' });
    this.#runtime = await Runtime.start({ transport: wire({ serviceUrl }), namespace, handlers, logger });
  }

  startOrdering(): void {
    this.#timer = setInterval(() => {
      const n = this.placed++;
      this.#publish(orders, n);
      if (n >= PAYMENT_LAG) this.#publish(payments, n - PAYMENT_LAG);
    }, ORDER_INTERVAL_MS);
  }

  async stopOrdering(): Promise<void> {
    clearInterval(this.#timer);
    for (let n = Math.max(0, this.placed - PAYMENT_LAG); n < this.placed; n++) this.#publish(payments, n);
    await Promise.all(this.#published);
  }

  async close(): Promise<void> {
    clearInterval(this.#timer);
    await (this.#runtime as Runtime | undefined)?.close();
  }

  /** Results that have not arrived. @param charges the order numbers in the charge table */
  missing(charges: readonly number[], ticksUntilMs: number): string[] {
    const all = Array.from({ length: this.placed }, (_, n) => n);
    const firstTickMs = Math.min(...this.ticks.keys());
    const dueTicks = Array.from(
      { length: (ticksUntilMs - firstTickMs) / TICK_MS },
      (_, at) => firstTickMs + at * TICK_MS,
    );
    return [
      ...listed(
        'orders were not charged',
        all.filter((n) => !charges.includes(n)),
      ),
      ...listed(
        'orders have no receipt',
        all.filter((n) => !this.receipts.has(n)),
      ),
      ...listed(
        'orders did not finish',
        all.filter((n) => !this.shipments.has(n)),
      ),
      ...listed(
        'ticks did not run',
        dueTicks.filter((atMs) => !this.ticks.has(atMs)),
      ),
    ];
  }

  /** Results that are wrong. */
  wrong(charges: readonly number[]): string[] {
    const shipped = [...this.shipments.values()];
    const ordersWhere = (isWrong: (shipment: Shipment) => boolean): number[] =>
      shipped.filter(isWrong).map(({ n }) => n);
    const runningAt = (atMs: number): number =>
      ordersWhere((each) => each.reservedMs <= atMs && atMs < each.shippedMs).length;
    const earlyTicks = [...this.ticks.values()].filter(({ scheduledMs, ranMs }) => ranMs < scheduledMs - TOLERANCE_MS);
    return [
      ...listed(
        'orders were charged twice',
        charges.filter((n, at) => charges.indexOf(n) !== at),
      ),
      ...listed(
        'paid orders timed out',
        ordersWhere(({ isPaid }) => !isPaid),
      ),
      ...listed(
        'orders woke early from a sleep',
        ordersWhere((each) => each.shippedMs - each.reservedMs < PACKING_MS - TOLERANCE_MS),
      ),
      ...listed(
        'orders exceeded the concurrency limit',
        ordersWhere(({ reservedMs }) => runningAt(reservedMs) > MAX_CONCURRENT_ORDERS),
      ),
      ...listed(
        'ticks ran early',
        earlyTicks.map(({ scheduledMs }) => scheduledMs),
      ),
    ];
  }

  #publish(target: typeof orders, n: number): void {
    const published = this.#runtime.publisher(target).publish({ n }, { key: String(n) });
    published.catch(() => undefined);
    this.#published.push(published);
  }
}

function listed(problem: string, items: readonly number[]): string[] {
  return items.length === 0 ? [] : [`${items.length} ${problem}, such as ${items.slice(0, 3).join(', ')}`];
}
