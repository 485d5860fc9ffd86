// Routes with `when` and `whenProperty`: their checks at start, unmatched messages, and how tools show them.
import {
  days,
  defineHandler,
  explain,
  idempotent,
  memoryIdempotencyStore,
  skip,
  success,
  topic,
  type HandlerInfo,
  type RuntimeOptions,
} from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { Handler, Subscribe } from 'pulsework/decorators';
import { asyncApiDocument } from 'pulsework/operations';
import { openTelemetry } from 'pulsework/otel';
import { jsonSchemaCodec } from 'pulsework/schemas';
import { testRuntime } from 'pulsework/testing';
import { describe, expect, it, onTestFinished } from 'vitest';
import * as v from 'valibot';
import { z } from 'zod';
import { planApplication } from '../../../src/tools/operations/application-plan.js';
import { routingFindings } from '../../../src/tools/operations/doctor/routing-findings.js';
import { OtelSdk } from '../../support/fixtures/otel-sdk.js';

const Event = z.discriminatedUnion('type', [
  z.object({ type: z.literal('created'), sku: z.string() }),
  z.object({ type: z.literal('paid'), cents: z.number() }),
  z.object({ type: z.literal('shipped') }),
]);
const events = topic('events', { payload: Event });
const shared = { name: 'orders', source: events, subscription: 'billing', handle: () => success() };
/** Without type checks, so that the options can be invalid. */
const route = (options: object) => defineHandler({ ...shared, ...options });

@Handler({ subscription: 'billing' })
class Orders {
  @Subscribe(events, { when: { type: 'created' } })
  open() {
    return success();
  }

  @Subscribe(events, { when: { type: 'paid' } })
  book() {
    return success();
  }
}

async function start(handlers: RuntimeOptions['handlers'], options: object = {}) {
  const kit = await testRuntime({ handlers, ...options });
  onTestFinished(() => kit.close());
  return kit;
}

/** Returns the outcome and the reason of each message. */
async function fatesOf(handlers: RuntimeOptions['handlers'], messages: [unknown, Record<string, string>?][]) {
  const fates: string[] = [];
  const onSettled = ({ outcome, failure }: { outcome: string; failure?: { reason: string } | undefined }) =>
    void fates.push(`${outcome} ${failure?.reason ?? ''}`.trim());
  const kit = await start(handlers, { plugins: [{ name: 'fates', onSettled }] });
  for (const [payload, properties] of messages) {
    await kit.publish('events', payload, { properties });
    await kit.settled();
  }
  return fates;
}

describe('startup', () => {
  const paid = { when: { type: 'paid' } };
  const created = { when: { type: 'created' } };
  const once = () => idempotent({ key: () => 'k', scope: 'once', store: memoryIdempotencyStore(), ttlMs: days(1) });

  it.each([
    [[paid, { when: { type: ['created', 'paid'] } }], 'route 1 and route 2 both match field "type" with "paid"'],
    [[paid, { when: { sku: 'a' } }], 'so one message can match both'],
    [[paid, { whenProperty: { type: 'created' } }], 'so one message can match both'],
    [[paid, { name: 'all' }], 'make them routes of one handler with "when"'],
    [[paid, { ...created, timeoutMs: 5 }], 'differ in "timeoutMs"'],
    [[paid, { ...created, redelivery: { maxDeliveries: 2 } }], 'differ in "redelivery"'],
    [[{ ...paid, redelivery: { maxDeliveries: 2 } }, created], 'differ in "redelivery"'],
    [[paid, { ...created, source: topic('others') }], 'differ in "source"'],
    [[paid, created].map((each) => ({ ...each, idempotent: once() })), 'differ in "idempotent"'],
    [[paid, { ...created, handle: undefined }], '"handle"'],
    [[{ ...paid, batch: {} }], '"batch" cannot be used with "when"'],
    [[{ ...paid, whenProperty: { type: 'paid' } }], 'use either'],
    ...[{}, null, 'paid', { type: [] }, { type: undefined }, { type: 'paid', cents: 1 }].map(
      (when): [object[], string] => [[{ when }], '"when" must name one field'],
    ),
    [[{ whenProperty: { type: 'paid', region: 'eu' } }], 'got 2 names'],
    [[{ whenProperty: { version: 1 } }], '"whenProperty" must name one property'],
    [[{ ...paid, unmatched: 'drop' }], '"unmatched"'],
    [[{ ...paid, publishes: [topic('receipts')] }, created], 'route 2 has no "publishes"'],
    [[paid, created].map((each, at) => ({ ...each, publishes: [[], 'emails'][at] })), '"publishes" must be an array'],
  ])('rejects invalid routes (%#)', async (routes, problem) => {
    await expect(start(routes.map(route))).rejects.toThrow(problem);
  });

  it('accepts options that are equal but written twice', async () => {
    const routes = [paid, created].map((each) => route({ ...each, redelivery: { maxDeliveries: 2 }, redact: [/x/] }));
    expect((await start(routes)).runtime.health()).toMatchObject([{ handler: 'orders' }]);
  });

  it('lets each route list its own outputs', async () => {
    const emails = topic('emails');
    const receipts = topic('receipts');
    const handlers = [
      route({ ...created, publishes: [emails], handle: () => success(emails.message(1)) }),
      route({ ...paid, publishes: [receipts, emails], handle: () => success(receipts.message(1)) }),
      route({ when: { type: 'shipped' }, publishes: [], handle: () => success(topic('others').message(1)) }),
    ];
    const fates = await fatesOf(handlers, [
      [{ type: 'created', sku: 'a' }],
      [{ type: 'paid', cents: 1 }],
      [{ type: 'shipped' }],
    ]);

    expect(fates.slice(0, 3)).toEqual(['success', 'success', expect.stringContaining('"publishes" does not list')]);
    expect([...planApplication({ handlers }).plans[0]!.publishes!]).toEqual([
      'persistent://public/default/emails',
      'persistent://public/default/receipts',
    ]);
  });

  it('shows each method to plugins', async () => {
    let listed: readonly HandlerInfo[] = [];
    const onStart = (runtime: { handlers(): readonly HandlerInfo[] }) => void (listed = runtime.handlers());
    await start([Orders], { plugins: [{ name: 'list', onStart }] });
    expect(listed).toMatchObject(['open', 'book'].map((method) => ({ name: 'Orders@events', declaredBy: { method } })));
  });
});

describe('unmatched messages', () => {
  it.each([
    ['fail', 'poison'],
    ['skip', 'skip'],
  ])('with "%s", only an invalid message always fails', async (unmatched, outcome) => {
    const fates = await fatesOf(
      [route({ when: { type: 'paid' }, unmatched })],
      [[{ type: 'paid', cents: 1 }], [{ type: 'shipped' }], [{ type: 'new' }], [{ type: 'paid' }], [{}]],
    );
    expect(fates).toEqual([
      'success',
      `${outcome} no route matches field "type" with "shipped"`,
      `${outcome} no route matches field "type" with "new"`,
      expect.stringMatching(/^poison .*schema: cents/),
      expect.stringMatching(/^poison .*schema: type/),
    ]);
  });

  it('matches the output of an asynchronous schema, and does not skip an invalid message of that type', async () => {
    const payload = z.object({ type: z.string().transform(async (type) => type.toLowerCase()), cents: z.number() });
    const handler = route({ source: 'events', payload, when: { type: 'paid' }, unmatched: 'skip' });
    const fates = await fatesOf([handler], [[{ type: 'PAID', cents: 1 }], [{ type: 'PAID' }]]);
    expect(fates).toEqual(['success', expect.stringMatching(/^poison/)]);
  });

  it.each([
    ['lists its types', Event],
    [
      'has variants with ids',
      z.discriminatedUnion('type', [Event.options[0].meta({ id: 'Created' }), Event.options[1]]),
    ],
    ['accepts any type', z.object({ type: z.string(), cents: z.number() })],
    ['has no JSON Schema', v.object({ type: v.picklist(['created', 'paid']), cents: v.number() })],
  ])('skips an invalid message of an ignored type if the schema %s', async (_, payload) => {
    const handler = route({ source: 'events', payload, when: { type: 'paid' }, unmatched: 'skip' });

    expect(await fatesOf([handler], [[{ type: 'created' }], [{ type: 'paid' }]])).toEqual([
      'skip no route matches field "type" with "created"',
      expect.stringMatching(/^poison .*schema: cents/),
    ]);
  });

  it.each([
    ['transform', z.string().transform(() => 'paid'), 'settled'],
    ['preprocess', z.preprocess(() => 'paid', z.enum(['paid', 'created'])), 'settled'],
    ['toLowerCase', z.string().trim().toLowerCase(), ' PAID'],
  ])('does not skip an invalid message whose type the schema renames with %s', async (_, type, sent) => {
    const payload = z.object({ type, cents: z.number() });
    const handler = route({ source: 'events', payload, when: { type: 'paid' }, unmatched: 'skip' });

    expect(await fatesOf([handler], [[{ type: sent }]])).toEqual([expect.stringMatching(/^poison .*schema: cents/)]);
  });

  it('matches a property before it decodes the payload', async () => {
    const handler = route({ whenProperty: { kind: 'order' }, unmatched: 'skip' });
    const valid = { type: 'shipped' };
    expect(await fatesOf([handler], [[valid, { kind: 'order' }], ['other', { kind: 'user' }], [valid]])).toEqual([
      'success',
      'skip no route matches property "kind" with "user"',
      'poison no event type in property "kind"',
    ]);
  });
});

it('keeps the keys of a minified class when the class and its methods are renamed', async () => {
  const once = idempotent({
    key: () => 'k',
    scope: { perEventType: 'billing' },
    store: memoryIdempotencyStore(),
    ttlMs: days(1),
  });
  const ran: string[] = [];
  for (const name of ['a', 'b']) {
    const minified = Object.defineProperty(class {}, 'name', { value: name });
    for (const type of ['created', 'paid'] as const) {
      const descriptor = { value: () => skip(String(ran.push(type))) };
      Object.defineProperty(minified.prototype, name + type, descriptor);
      Subscribe(events, { when: { type } })(minified.prototype, name + type, descriptor);
    }
    Handler({ subscription: 'billing', idempotent: once })(minified);
    await fatesOf([minified], [[{ type: 'created', sku: 'a' }], [{ type: 'paid', cents: 1 }]]);
  }
  expect(ran).toEqual(['created', 'paid']);
});

it.each([avroCodec, jsonSchemaCodec])('%o rejects a top-level union with a form that routes', async (codecOf) => {
  expect(() => codecOf(Event, { name: 'Event' })).toThrow("z.object({ event: z.discriminatedUnion('type', [...]) })");
  const payload = z.object({ event: Event });
  const source = topic('events', { payload, codec: codecOf(payload, { name: 'Event' }) });
  const handler = defineHandler({
    ...shared,
    source,
    when: { event: { type: 'paid' } },
    handle: ({ payload: { event } }) => skip(`${event.cents} cents`),
  });
  expect(await fatesOf([handler], [[{ event: { type: 'paid', cents: 5 } }], [{ event: { type: 'shipped' } }]])).toEqual(
    ['skip 5 cents', 'poison no route matches field "event.type" with "shipped"'],
  );
});

describe('tools', () => {
  const routes = [
    { types: ['created'], method: 'open' },
    { types: ['paid'], method: 'book' },
  ];
  const routing = { by: 'field', name: 'type', routes, unmatched: 'fail' };

  it('explain and AsyncAPI list the routes', () => {
    const { handlers, text } = explain([Orders]);
    expect(handlers).toMatchObject([{ handler: 'Orders@events', routing }]);
    expect(text).toMatch(/routes +field type is "created": open\n +field type is "paid": book\n +other types: fail/);
    const { operations } = asyncApiDocument({ handlers: [Orders] }, { title: 'Shop', version: '1' });
    expect(operations).toMatchObject({ 'Orders_events.receive.events': { 'x-pulsework-routing': routing } });
  });

  it('doctor compares the routes with the schema', () => {
    const check = (...handlers: RuntimeOptions['handlers']) =>
      routingFindings(planApplication({ handlers }).plans).map(({ status, message }) => `${status} ${message}`);
    expect(check(Orders)).toEqual([
      expect.stringMatching(/^warning .* no route for "shipped"/),
      expect.stringMatching(/^warning .* no "ordering"/),
    ]);
    expect(check(route({ when: { type: 'payed' }, unmatched: 'skip' }))).toEqual([
      'warning handler "orders" has a route for "payed", which its schema rejects',
    ]);
    expect(check(route({ when: { type: 'paid' }, unmatched: 'skip' }))).toEqual([
      'ok handler "orders" routes "paid" by field "type"',
    ]);
  });

  it('a span names the type and the method', async () => {
    const sdk = new OtelSdk();
    sdk.register();
    onTestFinished(() => OtelSdk.unregister());
    const kit = await start([Orders], { telemetry: openTelemetry() });
    await kit.publish(events, { type: 'paid', cents: 1 });
    await kit.settled();
    expect(sdk.spans.map(({ attributes }) => attributes)).toContainEqual(
      expect.objectContaining({ 'pulsework.event_type': 'paid', 'pulsework.method': 'book' }),
    );
  });
});
