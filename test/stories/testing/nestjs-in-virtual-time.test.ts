// The NestJS test of docs/guides/integrations/nestjs.md.
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { RuntimeRef, hours, retryAfter, success, topic, type Delivery } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded } from 'pulsework/embedded';
import { PulseworkModule } from 'pulsework/nestjs';
import { FakeClock } from 'pulsework/testing';
import { expect, it, onTestFinished } from 'vitest';
import { loadRecipe } from '../support/runbook-commands.js';

@Handler({ subscription: 'billing' })
class Billing {
  readonly charged: string[] = [];

  @Subscribe(topic<string>('orders'))
  charge({ payload, attempt }: Delivery<string>) {
    if (attempt === 1) return retryAfter(hours(1), 'bank closed');
    this.charged.push(payload);
    return success();
  }
}

it("the guide's test of a NestJS module skips an hour of backoff", async () => {
  const { placeOrder } = loadRecipe('nestjs', 'place-order.ts') as {
    placeOrder: (runtime: RuntimeRef, clock: FakeClock) => Promise<void>;
  };
  const clock = new FakeClock();
  @Module({ imports: [PulseworkModule.forRoot({ transport: embedded({ clock }) })], providers: [Billing] })
  class TestModule {}
  const app = await NestFactory.createApplicationContext(TestModule, { logger: false });
  onTestFinished(() => app.close());

  await placeOrder(app.get(RuntimeRef), clock);

  expect(app.get(Billing).charged).toEqual(['A-1']);
});
