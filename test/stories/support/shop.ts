// The topics and orders that most stories use.
import {
  defineHandler,
  seconds,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
  type Topic,
} from 'pulsework';
import { DeadLetters } from 'pulsework/operations';
import type { TestFleet } from 'pulsework/testing';
import { ids } from './story.js';

export const orders = topic<string>('orders');
export const receipts = topic<string>('receipts');
export const ORDERS = ids('order', 9);

export async function placeOrders(fleet: TestFleet, placed = ORDERS) {
  for (const id of placed) await fleet.publish(orders, id, { key: id });
  await fleet.advanceBy(seconds(1));
}

/** The config of a service with one handler for the orders. */
export const billing = (
  handle: (delivery: Delivery<string>) => Outcome | Promise<Outcome>,
  options: HandlerOptions = {},
) => ({
  handlers: [defineHandler({ name: 'charge', subscription: 'billing', source: orders, ...options, handle })],
});

/** A handler function that adds each payload to a list. */
export const collectInto =
  (list: unknown[]) =>
  ({ payload }: Delivery) => {
    list.push(payload);
    return success();
  };

/** The config of a service that collects the payloads of a topic. */
export const reader = (source: Topic<never>, list: unknown[], options: HandlerOptions = {}) => ({
  handlers: [defineHandler({ name: 'read', subscription: 'reader', source, ...options, handle: collectInto(list) })],
});

export const distinct = (items: readonly string[]) => [...new Set(items)].sort();

export const withLetters = <T>(fleet: TestFleet, command: (letters: DeadLetters) => Promise<T>) =>
  fleet.operate((config, transport) => command(new DeadLetters({ ...config, transport })));

export async function startOrders(fleet: TestFleet, workflow: string, started = ORDERS) {
  for (const [index, id] of started.entries()) {
    await fleet.worker((index % 3) + 1).workflows.start(workflow, { id, input: id });
  }
  await fleet.advanceBy(seconds(1));
}

/** The distinct statuses of a workflow type. */
export const statuses = async (fleet: TestFleet, name: string) =>
  distinct((await fleet.workflows.list({ name })).map(({ status }) => status));

export const results = (fleet: TestFleet, workflow: string, started = ORDERS) =>
  Promise.all(started.map((id) => fleet.workflows.handle(workflow, id).result({ timeoutMs: seconds(900) })));
