// A service for charging points. A handler prices each session, and a trigger starts the workflow that settles it.
import { days, defineHandler, idempotent, success, topic, type IdempotencyStore } from 'pulsework';
import { defineWorkflow, signalOn, startOn } from 'pulsework/workflow';
import { z } from 'zod';

const Bill = z.object({ id: z.string(), customer: z.string(), cents: z.number() });
export const sessions = topic('sessions', { payload: Bill, producer: { batching: true } });
export const priced = topic('priced', { payload: Bill });
export const unplugs = topic<string>('unplugs');

export function chargingService(store: IdempotencyStore, idReuse?: 'after-end') {
  const bugs = { mispricedIds: new Set<string>() };
  /** What the bank has seen of each session, in order. */
  const bank: Record<string, string[]> = {};
  const book = (id: string, entry: string) => void (bank[id] ??= []).push(entry);
  const pricedIds: string[] = [];
  const pricing = defineHandler({
    name: 'pricing',
    source: sessions,
    subscription: 'pricing',
    publishes: [priced],
    idempotent: idempotent(sessions, { key: ({ payload }) => payload.id, scope: 'sessions', store, ttlMs: days(7) }),
    handle({ payload }) {
      pricedIds.push(payload.id);
      const cents = bugs.mispricedIds.has(payload.id) ? 999 : payload.cents;
      return success(priced.message({ ...payload, cents }, { key: payload.id }));
    },
  });
  const settle = defineWorkflow({
    name: 'settle',
    version: 1,
    input: Bill,
    idReuse,
    triggers: [
      startOn(priced, { id: ({ payload }) => payload.id, attributes: ({ payload: { customer } }) => ({ customer }) }),
      signalOn(unplugs, { signal: 'unplugged', id: ({ payload }) => payload }),
    ],
    async run(flow, { id, cents }) {
      await flow.step('hold', () => book(id, `hold ${cents}`), { compensate: () => book(id, `release ${cents}`) });
      await flow.signal('unplugged');
      await flow.step('capture', () => book(id, `capture ${cents}`));
    },
  });
  return { bugs, bank, pricedIds, pricing, settle };
}

export const SETTLED = ['hold 100', 'capture 100'];
export const SETTLED_AGAIN = ['hold 999', 'capture 999', ...SETTLED];
export const RELEASED_AND_SETTLED = ['hold 999', 'release 999', ...SETTLED];
