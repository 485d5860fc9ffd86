// For each feature, the decorators and defineHandler() produce the same handler.
import {
  bytesCodec,
  brokerMessageKey,
  defineHandler,
  effects,
  fixedBackoff,
  idempotent,
  jsonCodec,
  memoryIdempotencyStore,
  on,
  poison,
  retry,
  skip,
  success,
  table,
  textCodec,
  topic,
  type Delivery,
  type HandlerDefinition,
  type HandlerOptions,
  type Outcome,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { readHandlerClass } from '../../../src/handlers/plan/handler-classes.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

const schema = z.object({ id: z.string() });
type Order = z.infer<typeof schema>;
const orders = topic('orders', { payload: schema });
const refunds = topic('refunds', { payload: schema });
const pattern = { pattern: /^orders-/ };
const everyOption = {
  type: 'key-shared',
  initialPosition: 'latest',
  concurrency: 3,
  ordering: 'key',
  prefetch: 7,
  consumer: { priorityLevel: 1 },
  maxPendingSettlements: 9,
  maxPendingSettlementBytes: 900,
  redelivery: { maxDeliveries: 4, backoff: fixedBackoff(5) },
  timeoutMs: 100,
  abandonAfterMs: 200,
  onError: [on(RangeError, poison)],
  idempotent: idempotent({ key: () => 'k', scope: 'once', store: memoryIdempotencyStore(), ttlMs: 1 }),
  outage: [{ dependency: 'bank', errors: [TypeError] }],
  effects: effects({
    key: brokerMessageKey,
    scope: 'inbox',
    store: { name: 'none', open: async () => undefined, begin: async () => ({ kind: 'busy', remainingMs: 1 }) },
    ttlMs: 17,
  }),
  transactional: { timeoutMs: 16 },
  publishes: [refunds],
  deadLetter: 'block',
  onDeadLetter: 'block-key',
  orderedNegativeAck: 'required',
  unmatched: 'skip',
  deadLetterTopic: 'graveyard',
  deadLetterSubscription: 'keepers',
  onDeadLetterRefused: { fallbackTopic: 'last-resort' },
  retryTopic: 'later',
  ackTimeoutMs: 5_000,
  ackTimeoutBackoff: fixedBackoff(1),
  delayedDelivery: 'client',
  tables: [table(refunds)],
  maxHeld: 11,
  maxPayloadBytes: 800,
  maxHeldBytes: 12,
  maxLaneMessages: 13,
  fairness: { by: ({ properties }) => properties['tenant'], maxConcurrent: 2, ratePerSecond: 14 },
  deliveryPause: { windowSize: 15 },
  redact: [/secret/],
  plugins: [{ name: 'audit' }],
} as const satisfies Required<HandlerOptions>;

@Handler({ subscription: 'billing' })
class Billing {
  constructor(readonly reason = 'from the instance') {}

  @Subscribe(orders)
  oneTopic(order: Delivery<Order>): Outcome {
    return skip(`${this.reason}: ${order.payload.id}`);
  }
  @Subscribe([orders, refunds])
  severalTopics(order: Delivery<Order>): Outcome {
    return skip(order.payload.id);
  }
  @Subscribe('orders')
  name(): Outcome {
    return success();
  }
  @Subscribe('orders', { payload: schema, codec: jsonCodec })
  nameWithSchema(order: Delivery<Order>): Outcome {
    return skip(order.payload.id);
  }
  @Subscribe(pattern, { codec: textCodec })
  pattern(): Outcome {
    return success();
  }
  @Subscribe(pattern, { payload: schema, codec: bytesCodec })
  patternWithSchema(order: Delivery<Order>): Outcome {
    return skip(order.payload.id);
  }
  @Subscribe(orders, { subscription: 'own' })
  ownSubscription(): Outcome {
    return success();
  }
  @Subscribe(orders, everyOption)
  everyOption(): Outcome {
    return success();
  }
  @Subscribe(orders, { batch: { maxMessages: 7 } })
  batch(all: readonly Delivery<Order>[]) {
    return outcomeOfEach(all, () => success());
  }
}

const handle = (): Outcome => success();
const subscription = 'billing';
const defined: readonly HandlerDefinition[] = [
  defineHandler({ name: 'Billing.oneTopic', subscription, source: orders, handle }),
  defineHandler({ name: 'Billing.severalTopics', subscription, source: [orders, refunds], handle }),
  defineHandler({ name: 'Billing.name', subscription, source: 'orders', handle }),
  defineHandler({
    name: 'Billing.nameWithSchema',
    subscription,
    source: 'orders',
    payload: schema,
    codec: jsonCodec,
    handle,
  }),
  defineHandler({ name: 'Billing.pattern', subscription, source: pattern, codec: textCodec, handle }),
  defineHandler({
    name: 'Billing.patternWithSchema',
    subscription,
    source: pattern,
    payload: schema,
    codec: bytesCodec,
    handle,
  }),
  defineHandler({ name: 'Billing.ownSubscription', subscription: 'own', source: orders, handle }),
  defineHandler({ name: 'Billing.everyOption', subscription, source: orders, handle, ...everyOption }),
  defineHandler({ name: 'Billing.batch', subscription, source: orders, handle, batch: { maxMessages: 7 } }),
];

/** The runtime's own definitions of a decorated class, running on `instance`. */
function compiled(handlerClass: new () => object, instance: object = new handlerClass()): readonly HandlerDefinition[] {
  const { handlers, problems } = readHandlerClass(handlerClass, true, 0);
  expect(problems).toEqual([]);
  handlers?.bind(instance);
  return handlers?.definitions ?? [];
}

/** What can be compared: not the function or its class, and an empty policy is as good as none. */
function comparable(definition: HandlerDefinition): object {
  const { redelivery, ...others } = definition.options;
  const options = Object.keys(redelivery ?? {}).length === 0 ? others : definition.options;
  return { ...definition, handle: undefined, declaredBy: undefined, options };
}

it('a decorated class compiles to one handler per subscribed method', () => {
  expect(compiled(Billing)).toHaveLength(defined.length);
});

it.each(defined.map((definition, index) => ({ name: definition.name, definition, index })))(
  'the decorated method $name compiles to the same handler as defineHandler',
  ({ definition, index }) => {
    expect(comparable(compiled(Billing)[index]!)).toEqual(comparable(definition));
  },
);

it('a handler compiled from a decorated class calls the method on the class instance and passes it the message', () => {
  const [oneTopic] = compiled(Billing);
  const run = oneTopic?.handle as ((delivery: unknown) => Outcome) | undefined;

  expect(run?.({ payload: { id: 'A-1' } })).toEqual(skip('from the instance: A-1'));
});

it('a method takes from @Handler only the options that its @Subscribe does not set', () => {
  @Handler({ ...everyOption, subscription: 'billing' })
  class Defaults {
    @Subscribe(orders, { concurrency: 99, timeoutMs: undefined, redelivery: { maxDeliveries: 2 } })
    charge(): Outcome {
      return retry();
    }
  }

  expect(compiled(Defaults)[0]?.options).toEqual({
    ...everyOption,
    concurrency: 99,
    redelivery: { ...everyOption.redelivery, maxDeliveries: 2 },
  });
});
