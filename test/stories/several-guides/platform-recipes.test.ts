// The recipes for platform teams, as the guides describe them.
import 'reflect-metadata';
import { compileFunction } from 'node:vm';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { transformSync } from 'esbuild';
import * as pulsework from 'pulsework';
import * as decorators from 'pulsework/decorators';
import { embedded } from 'pulsework/embedded';
import * as nestjs from 'pulsework/nestjs';
import * as operations from 'pulsework/operations';
import { memoryOutbox } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { ORDERS, billing, collectInto, orders, placeOrders, startOrders } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

const { RuntimeRef, defineHandler, minutes, success } = pulsework;
const { Handler, Subscribe } = decorators;

function standardRoles(...roles: string[]) {
  return (_: unknown, { kind, name, metadata }: DecoratorContext) => {
    if (kind === 'class') Reflect.defineMetadata('roles', roles, metadata);
    else Reflect.defineMetadata('roles', roles, metadata, name);
  };
}

const legacyRoles = (...roles: string[]) => Reflect.metadata('roles', roles);

const roleGuard: pulsework.Plugin = {
  name: 'role-guard',
  aroundHandler(delivery, next) {
    const { handlerClass, method } = pulsework.declaredBy(delivery)!;
    const standard = (Reflect.get(handlerClass, Reflect.get(Symbol, 'metadata') as symbol) ?? {}) as object;
    const roles = (Reflect.getMetadata('roles', handlerClass.prototype as object, method) ??
      Reflect.getMetadata('roles', standard, method) ??
      Reflect.getMetadata('roles', handlerClass) ??
      Reflect.getMetadata('roles', standard)) as string[];
    return roles.includes(delivery.properties['role'] ?? '') ? next() : pulsework.poison('forbidden');
  },
};

const DESK = `
  @Roles('clerk', 'admin')
  @Handler({ subscription: 'desk' })
  class Desk extends Base {
    @Roles('admin')
    @Subscribe('commands', { whenProperty: { type: 'refund' } })
    refund({ properties }) { return ran('refund by ' + properties.role); }

    @Subscribe('commands', { whenProperty: { type: 'view' } })
    view({ properties }) { return ran('view by ' + properties.role); }
  }`;

it.each([
  { kind: 'legacy', Roles: legacyRoles, base: 'no' },
  { kind: 'legacy', Roles: legacyRoles, base: 'standard' },
  { kind: 'standard', Roles: standardRoles, base: 'no' },
])(
  "read your own decorators: a $kind decorator guards each route by its roles or its class's, if its base class has $base decorators",
  async ({ kind, Roles, base }) => {
    const compilerOptions = { experimentalDecorators: kind === 'legacy' };
    const calls: string[] = [];
    class Base {
      readonly team = 'support';
    }
    if (base === 'standard') Reflect.set(Base, Reflect.get(Symbol, 'metadata') as symbol, {});
    const scope = { Base, Roles, Handler, Subscribe, ran: (call: string) => (calls.push(call), success()) };
    const { code } = transformSync(DESK, { loader: 'ts', target: 'es2022', tsconfigRaw: { compilerOptions } });
    const define = compileFunction(`${code}\nreturn Desk;`, Object.keys(scope));
    const Desk = Reflect.apply(define, undefined, Object.values(scope)) as pulsework.HandlerClass;
    const fleet = await startFleet({ handlers: [Desk], plugins: [roleGuard] });

    for (const type of ['refund', 'view']) {
      for (const role of ['admin', 'clerk', 'guest']) {
        await fleet.publish('commands', null, { properties: { type, role } });
      }
    }
    await fleet.advanceBy(minutes(1));

    expect(calls.toSorted()).toEqual(['refund by admin', 'view by admin', 'view by clerk']);
  },
);

it("share a setup: each service runs the package's handler, and a wrong name is rejected", async () => {
  const erased: string[] = [];
  function acmeService(service: string, config: operations.PulseworkConfig): operations.PulseworkConfig {
    const erase = defineHandler({
      name: 'erase-user',
      source: pulsework.topic<string>('erasures'),
      subscription: `${service}-erasures`,
      handle({ payload }) {
        erased.push(`${service} ${payload}`);
        return success();
      },
    });
    const handlers = [...(config.handlers ?? []), erase];
    for (const { subscription } of pulsework.explain(handlers).handlers) {
      if (!subscription.startsWith(`${service}-`)) throw new Error(`${subscription} must start with ${service}-`);
    }
    return operations.defineConfig({ ...config, handlers });
  }
  const charged: string[] = [];
  const charge = defineHandler({
    name: 'charge',
    source: orders,
    subscription: 'billing-orders',
    handle: collectInto(charged),
  });
  const fleet = await startFleet(acmeService('billing', { handlers: [charge] }));
  await fleet.startService(acmeService('search', {}));

  await fleet.publish('erasures', 'user-1');
  await placeOrders(fleet);

  expect(erased.toSorted()).toEqual(['billing user-1', 'search user-1']);
  expect(charged.toSorted()).toEqual(ORDERS);
  expect(() => acmeService('search', { handlers: [charge] })).toThrow('billing-orders must start with search-');
});

it("options from injected settings replace the class's options, and keep the method's", async () => {
  const seen: unknown[] = [];
  const effects = pulsework.effects(orders, {
    key: ({ payload }) => payload,
    store: memoryOutbox().effects(),
    scope: 'charges',
    ttlMs: minutes(60),
  });
  @Handler({ subscription: 'placeholder', timeoutMs: 1 })
  class Billing {
    @Subscribe(orders, { concurrency: 1 })
    charge({ subscription, payload }: pulsework.Delivery<string>) {
      seen.push(`${subscription} ${payload}`);
      return success();
    }
  }
  class Settings {
    readonly subscription = 'billing-eu';
    readonly effects = effects;
  }
  @Module({ providers: [Settings], exports: [Settings] })
  class SettingsModule {}
  const pulseworkModule = nestjs.PulseworkModule.forRootAsync({
    imports: [SettingsModule],
    inject: [Settings],
    useFactory(settings: Settings) {
      Handler({ subscription: settings.subscription, effects: settings.effects })(Billing);
      return { transport: embedded() };
    },
  });
  @Module({ imports: [pulseworkModule], providers: [Billing] })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
  onTestFinished(() => app.close());
  const runtime = await app.get(RuntimeRef).get();

  for (const id of ['A', 'A', 'B']) await runtime.publisher(orders).publish(id);

  await expect.poll(() => seen).toEqual(['billing-eu A', 'billing-eu B']);
  expect(pulsework.explain(runtime).handlers).toMatchObject([{ concurrency: 1, timeoutMs: undefined }]);
});

it("one runtime for each tenant: a removed tenant's messages wait for its return, and the others go on", async () => {
  const fleet = await startFleet({ handlers: [] }, { workers: 1 });
  const charged: string[] = [];
  const configOf = (tenant: string) => ({
    ...billing(({ payload }) => (charged.push(`${tenant} ${payload}`), success())),
    clock: fleet.clock,
  });
  async function addTenant(tenant: string) {
    const config = { ...configOf(tenant), namespace: `acme/${tenant}` };
    const { runtime } = await operations.startApplication(config, embedded({ broker: fleet.broker }));
    return () => runtime.drain();
  }
  const order = async (id: string) => {
    for (const tenant of ['north', 'south']) await fleet.publish(`persistent://acme/${tenant}/orders`, id);
    await fleet.advanceBy(minutes(1));
    return charged.splice(0).toSorted();
  };
  const removeNorth = await fleet.run(addTenant('north'));
  const removeSouth = await fleet.run(addTenant('south'));
  expect(await order('A')).toEqual(['north A', 'south A']);

  await fleet.run(removeNorth());
  expect(await order('B')).toEqual(['south B']);

  const removeAgain = await fleet.run(addTenant('north'));
  expect(await order('C')).toEqual(['north B', 'north C', 'south C']);
  await fleet.run(Promise.all([removeAgain(), removeSouth()]));
});

it('error rules for steps: a declined card fails at once, and an outage of an hour uses no attempt', async () => {
  class CardDeclined extends Error {}
  class BankUnavailable extends Error {}
  const declinedCards: pulsework.Plugin = {
    name: 'declined-cards',
    aroundStep: (_step, next) =>
      next().catch((error: unknown) => {
        if (error instanceof CardDeclined) return pulsework.poison(error);
        throw error;
      }),
  };
  let isDown = true;
  let declines = 0;
  const charge = (id: string) => {
    if (isDown) throw new BankUnavailable();
    if (id !== 'declined') return;
    declines += 1;
    throw new CardDeclined();
  };
  const pay = defineWorkflow({
    name: 'pay',
    version: 1,
    input: z.string(),
    outage: [{ dependency: 'bank', errors: [BankUnavailable] }],
    run: (flow, id) => flow.step('charge', () => charge(id)),
  });
  const fleet = await startFleet({ ...running(pay), plugins: [declinedCards] });
  await startOrders(fleet, 'pay', ['paid', 'declined']);

  await fleet.advanceBy(minutes(60));
  isDown = false;
  await fleet.advanceBy(minutes(15));

  expect((await fleet.workflows.describe(pay, 'paid'))?.status).toBe('completed');
  expect((await fleet.workflows.describe(pay, 'declined'))?.status).toBe('failed');
  expect(declines).toBe(1);
});
