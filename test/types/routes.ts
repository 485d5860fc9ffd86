// `when` narrows the payload, and accepts only the fields and values of the payload type.
import { defineHandler, skip, success, topic, type Delivery, type MatchedPayload } from 'pulsework';
import { Subscribe } from 'pulsework/decorators';
import { expectTypeOf } from 'vitest';
import { z } from 'zod';

const Created = z.object({ type: z.literal('created'), sku: z.string() });
const Paid = z.object({ type: z.literal('paid'), cents: z.number() });
const Event = z.discriminatedUnion('type', [Created, Paid]);
type Paid = z.infer<typeof Paid>;
type Event = z.infer<typeof Event>;
const events = topic('events', { payload: Event });
const wrapped = topic('wrapped', { payload: z.object({ event: Event }) });
const shared = { name: 'orders', subscription: 'billing' };

expectTypeOf<MatchedPayload<Event | null, { type: 'paid' }>>().toEqualTypeOf<Paid>();
expectTypeOf<MatchedPayload<Event, { type: ['paid', 'created'] }>>().toEqualTypeOf<Event>();
expectTypeOf<MatchedPayload<{ type: string }, { type: 'paid' }>['type']>().toEqualTypeOf<'paid'>();

defineHandler({ ...shared, source: events, when: { type: 'paid' }, handle: (d) => skip(d.payload.cents.toFixed()) });
// @ts-expect-error -- a paid event has no sku
defineHandler({ ...shared, source: events, when: { type: 'paid' }, handle: (d) => skip(String(d.payload.sku)) });
defineHandler({
  ...shared,
  source: events,
  when: { type: 'paid' },
  handle: () => Promise.resolve().then(() => success()),
});
// @ts-expect-error -- no such type
defineHandler({ ...shared, source: events, when: { type: 'payed' }, handle: () => success() });
// @ts-expect-error -- no such field
defineHandler({ ...shared, source: events, when: { kind: 'paid' }, handle: () => success() });
defineHandler({ ...shared, source: 'events', when: { kind: 'paid' }, handle: () => success() });
defineHandler({
  ...shared,
  source: 'events',
  payload: Event,
  when: { type: ['created'] },
  handle: ({ payload }) => skip(payload.sku),
});
defineHandler({
  ...shared,
  source: wrapped,
  when: { event: { type: 'created' } },
  handle: ({ payload }) => skip(payload.event.sku),
});

export class Orders {
  @Subscribe(events, { when: { type: 'paid' } })
  @Subscribe('events', { payload: Event, when: { type: 'paid' } })
  narrowed({ payload }: Delivery<Paid>) {
    return skip(payload.type);
  }

  // @ts-expect-error -- the method accepts another type
  @Subscribe(events, { when: { type: 'created' } })
  wrongType({ payload }: Delivery<Paid>) {
    return skip(payload.type);
  }

  // @ts-expect-error -- a property does not narrow the payload
  @Subscribe(events, { whenProperty: { type: 'paid' } })
  notNarrowed({ payload }: Delivery<Paid>) {
    return skip(payload.type);
  }

  @Subscribe(events, { whenProperty: { type: 'paid' } })
  byProperty({ payload }: Delivery<Event>) {
    return skip(payload.type);
  }
}
