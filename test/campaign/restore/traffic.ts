// The customers. They order through the topic, through the shop's API and its outbox, or through a partner's service.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Customers } from '../drills/customers.js';
import { openShop, orders, type ShopSettings } from './shop.js';
import { inTransaction } from '../../support/servers/postgres/in-transaction.js';

const EVENTS = 'pulsework-workflow-checkout';
const KINDS = ['web', 'web', 'locked', 'api', 'api', 'partner', 'partner'];

/** A partner's order starts its workflow by an event, and passes no handler. */
export const isFromPartner = (orderId: string): boolean => orderId.startsWith('partner');
export const isFromApi = (orderId: string): boolean => orderId.startsWith('api');

export class Traffic extends Customers {
  /** When each confirmed order was placed. */
  readonly placedMsByOrder: Map<string, number> = new Map();
  readonly #settings: ShopSettings;
  readonly #apiCalls: Promise<unknown>[] = [];
  #api: ReturnType<typeof openShop> | undefined;

  constructor(settings: ShopSettings, random: () => number) {
    super(settings.namespace, random);
    this.#settings = settings;
  }

  startApi(): void {
    this.#api = openShop(this.#settings);
  }

  async stopApi(): Promise<void> {
    const api = this.#api;
    this.#api = undefined;
    await Promise.allSettled(this.#apiCalls.splice(0));
    await api?.pool.end();
  }

  async placeDelayedOrder(orderId: string, delayMs: number): Promise<void> {
    const placedMs = Date.now();
    await this.publish('orders', orderId, { orderId }, placedMs + delayMs);
    this.placedMsByOrder.set(orderId, placedMs);
    await this.pay(orderId);
  }

  async placeOrder(orderId: string): Promise<void> {
    const placedMs = Date.now();
    await this.publish('orders', orderId, { orderId });
    this.placedMsByOrder.set(orderId, placedMs);
  }

  pay(orderId: string): Promise<void> {
    return this.publish('payments', orderId, { orderId });
  }

  cancel(id: string): Promise<void> {
    return this.publish(EVENTS, id, { v: 1, id, kind: 'cancel', eventId: `cancel-${id}` });
  }

  protected async orderAndPay(number: number): Promise<void> {
    const id = `${KINDS[Math.floor(this.random() * KINDS.length)]}-${number}`;
    const placedMs = Date.now();
    const payAfterMs = 3_000 * this.random();
    const order = { orderId: id };
    const send = (event: object): Promise<void> => this.publish(EVENTS, id, { v: 1, id, ...event });
    if (isFromPartner(id)) await send({ kind: 'start', input: order, pulseworkCause: randomUUID() });
    else if (!isFromApi(id)) await this.publish('orders', id, order);
    else if (!(await this.#orderThroughApi(id))) return;
    this.placedMsByOrder.set(id, placedMs);
    await sleep(payAfterMs);
    if (isFromPartner(id)) await send({ kind: 'signal', name: 'paid', eventId: id, payload: order });
    else await this.pay(id);
  }

  /** @returns whether the API confirmed the order */
  async #orderThroughApi(orderId: string): Promise<boolean> {
    if (this.#api === undefined) return false;
    const { pool, outbox } = this.#api;
    const call = inTransaction(pool, (client) => outbox.add(client, orders.message({ orderId }, { key: orderId })));
    this.#apiCalls.push(call);
    await call;
    return true;
  }
}
