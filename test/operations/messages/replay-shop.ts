// A shop whose handler "pricing" publishes the bills that start the workflow "pay".
import { defineHandler, seconds, skip, success, topic } from 'pulsework';
import { memoryOutbox } from 'pulsework/testing';
import { defineWorkflow, signalOn, startOn, type ExtendedFlow, type WorkflowStore } from 'pulsework/workflow';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { messagesOf } from './messages-kit.js';

export const Bill = z.object({ id: z.string(), cents: z.number() });
export const orders = topic<string>('orders');
export const bills = topic('bills', { payload: Bill });
export const payments = topic('payments', { payload: Bill });
export const PRICING = { handler: 'pricing', again: true, replayId: 'fix' };
export const STARTS = { handler: 'pulsework-workflow-pay:bills', again: true, newest: true, replayId: 'fix' };
export const SIGNALS = { ...STARTS, handler: 'pulsework-workflow-pay:payments' };

export interface Setup {
  /** The topic to which the handler publishes. */
  readonly output?: typeof bills;
  readonly declaresOutput?: boolean;
  readonly idReuse?: 'after-end';
  readonly hasOutbox?: boolean;
  readonly retentionMs?: number;
  readonly store?: WorkflowStore;
  /** The start trigger shares its topic with a signal trigger. */
  readonly signalsOnBills?: boolean;
  /** Replaces options of the workflow "pay". */
  readonly workflow?: object;
  readonly run?: (flow: ExtendedFlow) => Promise<unknown>;
}

export const idOf = ({ payload }: { readonly payload: { readonly id: string } }) =>
  payload.id === 'ignored' ? skip('ignored') : payload.id;
export const waitsForever = (flow: ExtendedFlow) => flow.signal('never');

export async function shop(setup: Setup = {}) {
  const { output = bills, declaresOutput = true, hasOutbox, signalsOnBills, idReuse, run } = setup;
  const price = { cents: 100 as number | undefined };
  const pricing = defineHandler({
    name: 'pricing',
    source: orders,
    subscription: 'pricing',
    ...(declaresOutput && { publishes: [output] }),
    handle: ({ payload: id }) =>
      price.cents === undefined ? success() : success(output.message({ id, cents: price.cents }, { key: id })),
  });
  const pay = defineWorkflow({
    name: 'pay',
    version: 1,
    input: Bill,
    idReuse,
    updates: { tip: { input: z.number(), result: z.number() } },
    triggers: [startOn(bills, { id: idOf }), signalOn(signalsOnBills ? bills : payments, { signal: 'paid', id: idOf })],
    run: async (flow: ExtendedFlow) => run?.(flow),
    ...setup.workflow,
  });
  const audit = defineWorkflow({
    name: 'audit',
    version: 1,
    input: z.null(),
    triggers: [signalOn(orders, { signal: 'paid', id: () => skip('ignored') })],
    run: async () => undefined,
  });
  const outbox = hasOutbox ? { outbox: memoryOutbox() } : {};
  const workflows = { ...running(pay, audit).workflows, retentionMs: setup.retentionMs };
  const kit = await messagesOf({ handlers: [pricing], workflows, ...outbox }, setup.store);
  async function publish<T>(to: Parameters<typeof kit.fleet.publish<T>>[0], ...payloads: T[]) {
    for (const payload of payloads) await kit.fleet.publish(to, payload, { key: 'k' });
    await kit.fleet.advanceBy(seconds(1));
  }
  return { ...kit, price, publish };
}

export const counts = (runsStarted: number, runsReplaced: number, startsIgnored: number, signalsNeeded = 0) => ({
  runsStarted,
  runsReplaced,
  startsIgnored,
  signalsNeeded,
});
export const bill = (id: string, cents = 100) => ({ id, cents });

/** The run "a" began with the older of two bills. */
export async function outdated(setup?: Setup) {
  const world = await shop(setup);
  await world.publish(bills, bill('a', 999));
  await world.publish(bills, bill('a'));
  return world;
}
