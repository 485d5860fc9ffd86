// A producer spells a declared field in another letter case, or with other underscores.
import { defineHandler, success, topic, type HandlerOptions, type Topic } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { jsonSchemaCodec } from 'pulsework/schemas';
import { testRuntime } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { z } from 'zod';

const Payment = z.object({ amountCents: z.number().default(0) });
const Tree = z.object({
  amountCents: z.number().optional(),
  get parts() {
    return z.array(Tree).optional();
  },
});
const Event = z.discriminatedUnion('type', [
  Payment.extend({ type: z.literal('paid'), id: z.string() }),
  z.object({ type: z.enum(['viewed', 'shared']) }),
  z.object({ type: z.literal('imported'), amount_cents: z.number() }),
]);

/** @returns what the handler has received, or the reason of the dead letter */
async function deliver(source: Topic<never>, payload: unknown, options: HandlerOptions = {}): Promise<unknown> {
  let received: unknown;
  const handle = (delivery: { readonly payload: unknown }) => ((received = delivery.payload), success());
  await using kit = await testRuntime([
    defineHandler({ name: 'book', source, subscription: 'ledger', handle, ...options }),
  ]);
  await kit.publish(source.name, payload);
  await kit.settled();
  return received ?? kit.deadLetters(source)[0]?.reason;
}

it.each<[z.ZodType, unknown, string]>([
  [Payment, { AmountCents: 5 }, 'amountCents is missing, but the message has "AmountCents"'],
  [Payment, { amount_cents: 5 }, 'amountCents is missing, but the message has "amount_cents"'],
  [z.object({ amount_cents: z.number().nullish() }), { amountCents: 5 }, 'amount_cents is missing'],
  [
    z.object({ byShop: z.record(z.string(), Payment.nullable()) }),
    { byShop: { eu: { AMOUNTCENTS: 5 } } },
    'byShop.eu.amountCents',
  ],
  [Tree, { parts: [{}, { parts: [{ AmountCents: 5 }] }] }, 'parts.1.parts.0.amountCents is missing'],
  [Event, { type: 'paid', id: 'A', amount_cents: 5 }, 'amountCents is missing'],
])('a message with another spelling is a dead letter (%#)', async (payload, sent, reason) => {
  expect(await deliver(topic('payments', { payload }), sent)).toContain(reason);
});

it.each<[string, z.ZodType, unknown, unknown]>([
  ['an absent field', Payment, { note: 'a' }, { amountCents: 0 }],
  ['a field like that of another event type', Event, { type: 'viewed', _id: 'A' }, { type: 'viewed' }],
  ['both spellings', Payment, { amountCents: 5, AmountCents: 6 }, { amountCents: 5 }],
  [
    'a declared second spelling',
    Payment.extend({ amount_cents: z.number() }),
    { amount_cents: 5 },
    { amountCents: 0, amount_cents: 5 },
  ],
  [
    'a renaming transform',
    z.object({ amount_cents: z.number() }).transform((each) => ({ amountCents: each.amount_cents })),
    { amount_cents: 5 },
    { amountCents: 5 },
  ],
  [
    'a renaming preprocess',
    z.preprocess((each: { AmountCents: number }) => ({ amountCents: each.AmountCents }), Payment),
    { AmountCents: 5 },
    { amountCents: 5 },
  ],
])('a handler receives a message with %s', async (_, payload, sent, expected) => {
  expect(await deliver(topic('payments', { payload }), sent)).toEqual(expected);
});

it.each<HandlerOptions>([{ type: 'broadcast' }, { deadLetter: 'skip' }])(
  'a handler that would discard such a message receives it (%j)',
  async (options) => {
    const customers = topic('customers', { payload: z.object({ id: z.string().optional(), tier: z.string() }) });

    expect(await deliver(customers, { _id: 'A', tier: 'gold' }, options)).toEqual({ tier: 'gold' });
  },
);

it.each([avroCodec, jsonSchemaCodec])('%o does not apply a default to such a field', (createCodec) => {
  const codecWith = (name: string) =>
    createCodec({ type: 'record', name: 'Payment', fields: [{ name, type: 'int', default: 0 }] });
  const writer = codecWith('AmountCents');
  const bytes = writer.encode({ AmountCents: 5 });
  const readAs = (name: string) => codecWith(name).pulsar.decoderFor(writer.pulsar.schema)(bytes, undefined);

  expect(() => readAs('amountCents')).toThrow('amountCents is missing, but the message has "AmountCents"');
  expect(readAs('feeCents')).toEqual({ feeCents: 0 });
});
