// The places whose errors reach `outage` and `onError` rules, as docs/reference/error-rules.md lists them.
import 'reflect-metadata';
import { Inject, Injectable, Module, Scope } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Container, inject, injectable, postConstruct } from 'inversify';
import {
  ConnectionFailure,
  ServiceOutage,
  RuntimeRef,
  TransportError,
  causedBy,
  days,
  defineHandler,
  dependencyDown,
  hours,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  jsonCodec,
  on,
  poison,
  skip,
  success,
  topic,
  type ErrorRule,
  type HandlerOptions,
  type IdempotencyStore,
  type Plugin,
  type PulseworkStandardSchema,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded } from 'pulsework/embedded';
import { inversifyResolver } from 'pulsework/inversify';
import { PulseworkModule } from 'pulsework/nestjs';
import { testRuntime } from 'pulsework/testing';
import { describe, expect, it, onTestFinished } from 'vitest';
import { tagErrorAsOutage } from '../../../src/handlers/base/publish-failure.js';
import { billing, orders, receipts } from '../../stories/support/shop.js';
import { refusedFetch } from '../../support/servers/http-service.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

class Down extends Error {}

const pause = () => dependencyDown('blobs');
const outage = [{ dependency: 'blobs', errors: [Down] }];

/** Fails the publishes of receipts for as long as `failure` returns an error. */
function failingHook(hook: 'aroundPublish' | 'onCreate', failure: () => Error | undefined): Plugin {
  const check = (name: string): void => {
    const error = name.endsWith('receipts') ? failure() : undefined;
    if (error !== undefined) throw error;
  };
  if (hook === 'onCreate') {
    return {
      name: 'blobs',
      onCreate({ name }) {
        check(name);
        return undefined;
      },
    };
  }
  return {
    name: 'blobs',
    aroundPublish(request, next) {
      check(request.topic);
      return next(request);
    },
  };
}

describe.each(['aroundPublish', 'onCreate'] as const)('an error of %s for the output of success()', (hook) => {
  async function afterOutage(
    options: HandlerOptions,
    onError: ErrorRule[],
    failingMs = minutes(20),
    error: Error = new Down(),
  ) {
    let isDown = true;
    await using kit = await testRuntime({
      ...billing(({ payload }) => success(receipts.message(payload)), { ...options, publishes: [receipts] }),
      plugins: [failingHook(hook, () => (isDown ? error : undefined))],
      onError,
    });
    await kit.publish(orders, 'A');
    await kit.advanceBy(failingMs);
    isDown = false;
    await kit.advanceBy(hours(1));
    return { published: kit.published(receipts).length, dead: kit.deadLetters(orders).length };
  }

  it.each<{ name: string; options: HandlerOptions; config: ErrorRule[] }>([
    { name: "the config's rule", options: {}, config: [on(Down, pause)] },
    { name: "the handler's rule", options: { onError: [on(Down, pause)] }, config: [] },
    { name: 'a rule behind one for Error', options: { onError: [on(Error, poison)] }, config: [on(Down, pause)] },
    { name: 'an outage rule behind an onError rule', options: { outage, onError: [on(Down, poison)] }, config: [] },
    { name: 'a rule of a transactional handler', options: { transactional: true }, config: [on(Down, pause)] },
    {
      name: 'a rule of an idempotent handler',
      options: {
        idempotent: idempotent({
          scope: 'once',
          store: memoryIdempotencyStore(),
          key: ({ originId }) => originId,
          ttlMs: days(1),
        }),
      },
      config: [on(Down, pause)],
    },
  ])('is an outage under $name', async ({ options, config }) => {
    expect(await afterOutage(options, config)).toEqual({ published: 1, dead: 0 });
  });

  it('is an outage under a rule for TypeError if fetch has failed, but not if the plugin has a bug', async () => {
    const afterError = (error: Error) => afterOutage({}, [on(TypeError, pause)], minutes(20), error);

    expect(await afterError(await refusedFetch())).toEqual({ published: 1, dead: 0 });
    expect(await afterError(new TypeError('a bug'))).toEqual({ published: 0, dead: 1 });
  });

  it('is an outage for a batch handler', async () => {
    let isDown = true;
    const handler = defineHandler({
      name: 'charge',
      subscription: 'billing',
      source: orders,
      batch: { maxMessages: 2 },
      handle: (deliveries) => outcomeOfEach(deliveries, ({ payload }) => success(receipts.message(payload))),
    });
    const plugins = [failingHook(hook, () => (isDown ? new Down() : undefined))];
    await using kit = await testRuntime({ handlers: [handler], plugins, onError: [on(Down, pause)] });

    for (const id of ['A', 'B']) await kit.publish(orders, id);
    await kit.advanceBy(minutes(20));
    isDown = false;
    await kit.advanceBy(hours(1));

    expect(kit.published(receipts).map(({ payload }) => payload)).toEqual(['A', 'B']);
    expect(kit.deadLetters(orders)).toEqual([]);
  });

  it.each([
    { name: 'skip', rule: on(Down, () => skip('best effort')) },
    { name: 'poison', rule: on(Down, poison) },
  ])('does not lose the output to a rule that returns $name', async ({ rule }) => {
    expect(await afterOutage({ onError: [rule] }, [], 100)).toEqual({ published: 1, dead: 0 });
  });

  it.each([
    { name: 'a rule for Error', rules: [on(Error, pause)] },
    { name: 'a rule that an earlier one overrides', rules: [on(Down, poison), on(Down, pause)] },
    {
      name: 'a rule that throws',
      rules: [
        on(Down, (error) => {
          throw error;
        }),
      ],
    },
  ])('uses up attempts under $name', async ({ rules }) => {
    expect(await afterOutage({}, rules)).toEqual({ published: 0, dead: 1 });
  });
});

describe.each<{ name: string; rules: HandlerOptions }>([
  { name: 'outage', rules: { outage } },
  { name: 'onError', rules: { onError: [on(Down, pause)] } },
])('a rule in $name', ({ rules }) => {
  const fail = (): never => {
    throw new Down();
  };
  const validator: PulseworkStandardSchema<string> = {
    '~standard': { version: 1, vendor: 'test', validate: () => Promise.reject(new Down()) },
  };
  const guard = idempotent({ scope: 'once', store: memoryIdempotencyStore(), key: fail, ttlMs: days(1) });
  const shared = { name: 'charge', subscription: 'billing', source: 'orders', handle: () => success(), ...rules };
  const checkedReceipts = topic('receipts', { payload: validator });

  it.each([
    { place: 'fairness.by', dead: 0, handler: defineHandler({ ...shared, fairness: { by: fail, maxConcurrent: 1 } }) },
    {
      place: 'onReceive',
      dead: 0,
      handler: defineHandler({ ...shared, plugins: [{ name: 'p', onReceive: fail } as Plugin] }),
    },
    { place: "an input's validator", dead: 0, handler: defineHandler({ ...shared, payload: validator }) },
    {
      place: "an output's validator",
      dead: 0,
      handler: defineHandler({ ...shared, handle: () => success(checkedReceipts.message('A')) }),
    },
    { place: 'a codec', dead: 1, handler: defineHandler({ ...shared, codec: { ...jsonCodec, decode: fail } }) },
    { place: 'an idempotency key', dead: 1, handler: defineHandler({ ...shared, idempotent: guard }) },
  ])('leaves $dead dead letters if $place fails for 20 minutes', async ({ handler, dead }) => {
    await using kit = await testRuntime({ handlers: [handler] });

    await kit.publish(orders, 'A');
    await kit.advanceBy(minutes(20));

    expect(kit.deadLetters(orders)).toHaveLength(dead);
  });
});

describe("an error of Inversify's @postConstruct", () => {
  async function firstOutcome(options: HandlerOptions, begin: () => unknown) {
    @injectable()
    class UnitOfWork {
      @postConstruct()
      begin() {
        return begin();
      }
    }
    @Handler({ subscription: 'billing', ...options })
    class Billing {
      constructor(@inject(UnitOfWork) readonly work: UnitOfWork) {}

      @Subscribe(orders)
      charge() {
        return success();
      }
    }
    const container = new Container();
    container.bind(UnitOfWork).toSelf().inRequestScope();
    await using kit = await testRuntime({ handlers: [Billing], resolve: inversifyResolver(container) });
    await kit.publish(orders, 'A');
    await kit.clock.advanceUntil(() => kit.outcomes().length > 0);
    return kit.outcomes()[0]?.outcome;
  }
  const throwing = (): never => {
    throw new Down();
  };

  it('matches an outage rule, whether the method throws or rejects', async () => {
    expect(await firstOutcome({ outage }, throwing)).toBe('dependency-down');
    expect(await firstOutcome({ outage }, () => Promise.reject(new Down()))).toBe('dependency-down');
  });

  it('does not match an outage rule if the method has wrapped it', async () => {
    const wrapping = () => Promise.reject(new Error('only this tenant', { cause: new Down() }));

    expect(await firstOutcome({ outage }, wrapping)).toBe('retry');
  });

  it('matches an onError rule only with causedBy', async () => {
    expect(await firstOutcome({ onError: [on(Down, poison)] }, throwing)).toBe('retry');
    expect(await firstOutcome({ onError: [on(causedBy(Down), poison)] }, throwing)).toBe('poison');
  });
});

describe.each(['constructor', 'factory'] as const)('an error of a request-scoped %s in NestJS', (place) => {
  it.each<{ name: string; options: HandlerOptions }>([
    { name: 'outage', options: { outage } },
    { name: 'onError', options: { onError: [on(Down, pause)] } },
  ])('matches a rule in $name', async ({ options }) => {
    @Injectable({ scope: Scope.REQUEST })
    class UnitOfWork {
      readonly connection = this.connect();

      connect(): never {
        throw new Down();
      }
    }
    @Handler({ subscription: 'billing', ...options })
    class Billing {
      constructor(@Inject(UnitOfWork) readonly work: UnitOfWork) {}

      @Subscribe(orders)
      charge() {
        return success();
      }
    }
    const factory = { provide: UnitOfWork, scope: Scope.REQUEST, useFactory: () => Promise.reject(new Down()) };
    const outcomes: string[] = [];
    const recorder: Plugin = { name: 'recorder', onSettled: ({ outcome }) => void outcomes.push(outcome) };
    @Module({
      imports: [PulseworkModule.forRoot({ transport: embedded(), plugins: [recorder] })],
      providers: [Billing, place === 'factory' ? factory : UnitOfWork],
    })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
    onTestFinished(() => app.close());

    await app.get(RuntimeRef).publisher(orders).publish('A');

    await expect.poll(() => outcomes[0]).toBe('dependency-down');
  });
});

describe.each([ConnectionFailure, ServiceOutage])('a rule for $name', (errorClass) => {
  const onError = [on(errorClass, () => skip("the customer's endpoint is gone"))];

  it("applies to the handler's own call", async () => {
    const refusal = await refusedFetch();
    await using kit = await testRuntime(billing(() => Promise.reject(refusal), { onError }));

    await kit.publish(orders, 'A');
    await kit.settled();

    expect(kit.outcomes().map(({ outcome }) => outcome)).toEqual(['skip']);
  });

  it('does not drop a message while the idempotency store refuses connections', async () => {
    const refusal = await refusedFetch();
    const store: IdempotencyStore = memoryIdempotencyStore();
    store.claim = () => Promise.reject(refusal);
    const guard = idempotent({ scope: 'once', store, key: ({ originId }) => originId, ttlMs: days(1) });
    await using kit = await testRuntime(billing(() => success(), { onError, idempotent: guard }));

    await kit.publish(orders, 'A');
    await kit.advanceBy(100);

    expect(kit.outcomes().map(({ outcome }) => outcome)).toEqual(['dependency-down']);
  });

  it('does not drop a message whose publish has lost the broker', async () => {
    const error = new TransportError('CONNECTION_LOST', 'no broker', { retriable: true, cause: await refusedFetch() });
    tagErrorAsOutage({ kind: 'transient', error, topic: 'receipts' });
    await using kit = await testRuntime(billing(() => Promise.reject(error), { onError }));

    await kit.publish(orders, 'A');
    await kit.advanceBy(100);

    expect(kit.outcomes().map(({ outcome }) => outcome)).toEqual(['dependency-down']);
  });
});
