// The config's `onError`, whose rules apply to all handlers and triggers.
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Container } from 'inversify';
import {
  RuntimeRef,
  dependencyDown,
  explain,
  hours,
  minutes,
  on,
  poison,
  seconds,
  skip,
  success,
  type ErrorRule,
  type HandlerOptions,
  type Outcome,
  type Plugin,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded } from 'pulsework/embedded';
import { inversifyResolver } from 'pulsework/inversify';
import { PulseworkModule } from 'pulsework/nestjs';
import { testRuntime } from 'pulsework/testing';
import { defineWorkflow, signalOn, startOn } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { planApplication } from '../../../src/tools/operations/application-plan.js';
import {
  ORDERS,
  billing,
  collectInto,
  orders,
  placeOrders,
  receipts,
  statuses,
  withLetters,
} from '../../stories/support/shop.js';
import { running, startFleet } from '../../stories/support/story.js';
import { runCli } from '../../support/fixtures/run-cli.js';

class BlobStoreDown extends Error {}

function fail(): never {
  throw new BlobStoreDown('503');
}

const skipRule = on(BlobStoreDown, () => skip('shared'));
const byPayload = { id: ({ payload }: { payload: string }) => payload };
const shipping = defineWorkflow({
  name: 'shipping',
  version: 1,
  input: z.string(),
  triggers: [startOn(orders, byPayload), signalOn(receipts, { ...byPayload, signal: 'paid' })],
  run: (flow) => flow.signal('paid'),
});

@Handler({ subscription: 'billing' })
class Billing {
  @Subscribe(orders)
  charge(): Outcome {
    return fail();
  }
}

it.each<{ name: string; options: HandlerOptions; outcome: string }>([
  { name: 'applies to a handler without rules', options: {}, outcome: 'skip' },
  {
    name: 'applies if no rule of the handler matches',
    options: { onError: [on(RangeError, poison)] },
    outcome: 'skip',
  },
  { name: "yields to the handler's onError", options: { onError: [on(Error, poison)] }, outcome: 'poison' },
  {
    name: "yields to the handler's outage rule",
    options: { outage: [{ dependency: 'blobs', errors: [BlobStoreDown] }] },
    outcome: 'dependency-down',
  },
  {
    name: "yields to the handler's onError, which precedes its outage rule",
    options: { onError: [on(BlobStoreDown, poison)], outage: [{ dependency: 'blobs', errors: [BlobStoreDown] }] },
    outcome: 'poison',
  },
])('a rule of the config $name', async ({ options, outcome }) => {
  await using kit = await testRuntime({ ...billing(fail, options), onError: [skipRule] });

  await kit.publish(orders, 'A');
  await kit.settled();

  expect(kit.outcomes()[0]?.outcome).toBe(outcome);
});

it("a plugin's 15-minute outage loses no message of a handler, a start trigger or a signal trigger", async () => {
  let isDown = true;
  const charged: string[] = [];
  const fleet = await startFleet({
    ...billing(collectInto(charged)),
    ...running(shipping),
    plugins: [{ name: 'claim-check', onReceive: () => (isDown ? fail() : undefined) }],
    onError: [on(BlobStoreDown, () => dependencyDown('blobs'))],
  });

  for (const source of [orders, receipts]) {
    isDown = true;
    for (const id of ORDERS) await fleet.publish(source, id, { key: id });
    await fleet.advanceBy(minutes(15));
    isDown = false;
    await fleet.advanceBy(minutes(5));
  }

  expect(charged.toSorted()).toEqual(ORDERS);
  expect(await fleet.workflows.list({ name: 'shipping' })).toHaveLength(ORDERS.length);
  expect(await statuses(fleet, 'shipping')).toEqual(['completed']);
});

it('the rules reach neither an event topic nor a step', async () => {
  let failures = 0;
  const flaky: Plugin = { name: 'flaky', aroundHandler: (_, next) => (++failures <= 2 ? fail() : next()) };
  const approval = defineWorkflow({
    name: 'approval',
    version: 1,
    input: z.null(),
    async run(flow) {
      await flow.signal('approved');
      return flow.step('store', ({ attempt }) => (attempt === 1 ? fail() : attempt));
    },
  });
  await using kit = await testRuntime({ ...running(approval), plugins: [flaky], onError: [skipRule] });
  await kit.workflows.start(approval, { id: 'A', input: null });

  const signal = { v: 1, id: 'A', kind: 'signal', name: 'approved', eventId: '1' };
  await kit.publish('pulsework-workflow-approval', signal, { key: 'A' });
  await kit.advanceBy(minutes(1));

  expect(failures).toBe(3);
  expect(await kit.workflows.describe(approval, 'A')).toMatchObject({ status: 'completed', result: 2 });
});

it('a redrive applies the rules', async () => {
  const fleet = await startFleet(billing(() => poison('bug')));
  await placeOrders(fleet, ['A']);
  await fleet.deploy({ ...billing(fail), onError: [skipRule] });

  await withLetters(fleet, (letters) => letters.redrive());
  await fleet.advanceBy(hours(1));

  expect((await withLetters(fleet, (letters) => letters.groups())).groups).toEqual([]);
});

it.each(['config', 'handler'])(
  'a rule of the %s with scope "key" says that the handler needs ordering',
  async (owner) => {
    const rules = { onError: [on(BlobStoreDown, () => dependencyDown('blobs', { scope: 'key' }))] };
    const config = owner === 'config' ? { ...billing(fail), ...rules } : billing(fail, rules);
    await using kit = await testRuntime({ ...config, redelivery: { maxDeliveries: 2 } });

    await kit.publish(orders, 'A');
    await kit.advanceBy(seconds(10));

    expect(kit.deadLetters(orders)[0]?.reason).toBe(
      'the onError rule for BlobStoreDown is invalid for handler "charge": dependencyDown() with "scope: key" requires the handler option "ordering": 503',
    );
  },
);

it('the rules apply to a class from Inversify', async () => {
  const resolve = inversifyResolver(new Container());
  await using kit = await testRuntime({ handlers: [Billing], resolve, onError: [skipRule] });

  await kit.publish(orders, 'A');
  await kit.settled();

  expect(kit.outcomes().map(({ outcome }) => outcome)).toEqual(['skip']);
});

it('the rules apply to a Nest provider', async () => {
  const outcomes: string[] = [];
  const plugins: Plugin[] = [{ name: 'outcomes', onSettled: ({ outcome }) => void outcomes.push(outcome) }];
  const pulsework = PulseworkModule.forRoot({ transport: embedded(), plugins, onError: [skipRule] });
  @Module({ imports: [pulsework], providers: [Billing] })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
  onTestFinished(() => app.close());

  await app.get(RuntimeRef).publisher(orders).publish('A');

  await expect.poll(() => outcomes).toEqual(['skip']);
});

it("explain lists the rules after a handler's own, for handlers and triggers", async () => {
  const own = billing(() => success(), { onError: [on(RangeError, poison)] });
  const config = { ...own, ...running(shipping), onError: [skipRule] };
  await using kit = await testRuntime(config);

  const { stdout } = await runCli(['explain'], { config });

  expect(stdout.match(/(the config's )?onError has rules for .*/g)).toEqual([
    'onError has rules for RangeError',
    "the config's onError has rules for BlobStoreDown",
    "the config's onError has rules for BlobStoreDown",
    "the config's onError has rules for BlobStoreDown",
  ]);
  const withoutRules = explain(kit.runtime).handlers.filter(({ errorRules }) => errorRules.length === 0);
  expect(withoutRules.map(({ handler }) => handler)).toEqual(['pulsework-workflow-shipping']);
  // The dashboard describes handlers from this plan.
  expect(planApplication(config).plans[0]?.sharedErrorRules).toEqual([skipRule]);
});

it('startup and explain reject rules that on() did not create', async () => {
  // @ts-expect-error -- an error class is not a rule
  const onError: ErrorRule[] = [BlobStoreDown];

  await expect(testRuntime({ handlers: [Billing], onError })).rejects.toThrow('results of on(ErrorClass, outcome)');
  expect(() => explain([Billing], { onError })).toThrow('results of on(ErrorClass, outcome)');
});

it('the dead letter names a rule that returns no outcome', async () => {
  // @ts-expect-error -- a string is not an outcome
  const onError = [on(BlobStoreDown, () => 'skip')];
  await using kit = await testRuntime({ ...billing(fail, { redelivery: { maxDeliveries: 1 } }), onError });

  await kit.publish(orders, 'A');
  await kit.settled();

  expect(kit.deadLetters(orders)[0]?.reason).toContain('rule for BlobStoreDown must return an outcome, got "skip"');
});
