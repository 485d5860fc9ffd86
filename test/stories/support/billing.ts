// A shop whose workflow charges a priced order and delivers it through a child. Its bank and courier keep their own books.
import { poison } from 'pulsework';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { z } from 'zod';
import { priced } from './charging.js';
import { loadRecipe } from './runbook-commands.js';

/** @param owedById the true price of each order */
export function billingService(owedById: Readonly<Record<string, number>>) {
  const bugs = { surchargeOf: (_id: string): number => 0, unpackableIds: new Set<string>() };
  const paid: Record<string, number> = {};
  const deliveries: Record<string, number> = {};
  const corrected: Record<string, number> = {};
  const usedKeys = new Set<string>();
  const book = (id: string, cents: number, key: string) => {
    if (!usedKeys.has(key)) paid[id] = (paid[id] ?? 0) + cents;
    usedKeys.add(key);
  };
  /** Loses its first answer for every tenth order, after the money has moved. */
  const correctBy = (sign: number) => async (id: string, cents: number, key: string) => {
    const losesAnswer = id.endsWith('0') && !usedKeys.has(key);
    if (!usedKeys.has(key)) corrected[id] = (corrected[id] ?? 0) + sign * cents;
    book(id, sign * cents, key);
    if (losesAnswer) throw new Error('the bank did not answer');
  };
  const deliver = defineWorkflow({
    name: 'deliver',
    version: 1,
    input: z.string(),
    run: (flow, id) => flow.step('ship', () => void (deliveries[id] = (deliveries[id] ?? 0) + 1)),
  });
  const settle = defineWorkflow({
    name: 'settle',
    version: 1,
    input: z.object({ id: z.string(), customer: z.string(), cents: z.number() }),
    triggers: [startOn(priced, { id: ({ payload }) => payload.id })],
    async run(flow, { id, cents }) {
      await flow.step('charge', ({ idempotencyKey }) => {
        const charged = cents + bugs.surchargeOf(id);
        book(id, charged, idempotencyKey);
        return charged;
      });
      await flow.step('pack', () => !bugs.unpackableIds.has(id) || poison('no box'));
      await flow.child(deliver, id, { id: `parcel-${id}` });
    },
  });
  const { CorrectCharge } = loadRecipe('roll-back', 'correct-charge.ts', {
    bank: { charge: correctBy(1), refund: correctBy(-1), netCorrection: async (id: string) => corrected[id] ?? 0 },
    centsOwed: async (id: string) => owedById[id],
  }) as { CorrectCharge: new () => { run(): Promise<number> } };
  return { bugs, paid, deliveries, definitions: [settle, deliver, CorrectCharge] };
}
