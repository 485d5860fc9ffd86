// What `declaredBy` tells a plugin about a delivery.
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Container } from 'inversify';
import {
  RuntimeRef,
  declaredBy,
  defineHandler,
  poison,
  success,
  topic,
  type Delivery,
  type Outcome,
  type Plugin,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded } from 'pulsework/embedded';
import { inversifyResolver } from 'pulsework/inversify';
import { PulseworkModule } from 'pulsework/nestjs';
import { testRuntime } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, startOn } from 'pulsework/workflow';
import { beforeEach, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

const commands = topic<{ type: 'refund' | 'view' }>('commands');
let seen: string[];
beforeEach(() => void (seen = []));

const observer: Plugin = {
  name: 'observer',
  aroundHandler(delivery, next) {
    const declaration = declaredBy(delivery);
    seen.push(declaration ? `${declaration.handlerClass.name}.${String(declaration.method)}` : 'none');
    return next();
  },
};

@Handler({ subscription: 'desk' })
class Desk {
  @Subscribe(commands, { when: { type: 'refund' } })
  refund(): Outcome {
    return success();
  }

  @Subscribe(commands, { when: { type: 'view' } })
  view(): Outcome {
    return success();
  }
}

@Handler({ subscription: 'branch', scope: 'message' })
class Branch extends Desk {}

it.each([
  { name: 'a class', Class: Desk, resolve: undefined },
  { name: 'a message-scoped subclass', Class: Branch, resolve: undefined },
  { name: 'a class from Inversify', Class: Desk, resolve: inversifyResolver(new Container()) },
])('names the chosen route of $name', async ({ Class, resolve }) => {
  await using kit = await testRuntime({ handlers: [Class], resolve, plugins: [observer] });

  await kit.publish(commands, { type: 'view' });
  await kit.publish(commands, { type: 'refund' });
  await kit.settled();

  expect(seen).toEqual([`${Class.name}.view`, `${Class.name}.refund`]);
});

it('names the chosen route of a Nest provider', async () => {
  @Module({ imports: [PulseworkModule.forRoot({ transport: embedded(), plugins: [observer] })], providers: [Desk] })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
  onTestFinished(() => app.close());

  await app.get(RuntimeRef).publisher(commands).publish({ type: 'view' });

  await expect.poll(() => seen).toEqual(['Desk.view']);
});

it('names a route that a property chooses, and the method of each message in a batch', async () => {
  @Handler()
  class Ledger {
    @Subscribe('entries', { subscription: 'typed', whenProperty: { type: 'debit' } })
    debit(): Outcome {
      return success();
    }

    @Subscribe('entries', { subscription: 'typed', whenProperty: { type: 'credit' } })
    credit(): Outcome {
      return success();
    }

    @Subscribe('entries', { subscription: 'all', batch: { maxMessages: 2 } })
    archive(deliveries: readonly Delivery[]) {
      return outcomeOfEach(deliveries, () => success());
    }
  }
  await using kit = await testRuntime({ handlers: [Ledger], plugins: [observer] });

  for (const type of ['credit', 'debit']) await kit.publish('entries', 1, { properties: { type } });
  await kit.advanceBy(1_000);

  expect(seen.toSorted()).toEqual(['Ledger.archive', 'Ledger.archive', 'Ledger.credit', 'Ledger.debit']);
});

it('returns undefined for a function, a route without decorators and a trigger', async () => {
  const shared = { source: commands, handle: () => success() };
  const handlers = [
    defineHandler({ ...shared, name: 'plain', subscription: 'plain' }),
    defineHandler({ ...shared, name: 'routed', subscription: 'routed', when: { type: 'view' } }),
  ];
  const triggers = [startOn(commands, { id: () => 'A' })];
  const audit = defineWorkflow({ name: 'audit', version: 1, input: z.unknown(), triggers, run: async () => null });
  const workflows = { store: memoryWorkflowStore(), definitions: [audit] };
  await using kit = await testRuntime({ handlers, workflows, plugins: [observer] });

  await kit.publish(commands, { type: 'view' });
  await kit.settled();

  expect(seen).toEqual(['none', 'none', 'none']);
});

it('throws for a copy of a delivery, so that a guard does not take it for an unguarded handler', async () => {
  const guard: Plugin = {
    name: 'guard',
    aroundHandler: (delivery, next) => (declaredBy({ ...delivery }) === undefined ? next() : poison('forbidden')),
  };
  await using kit = await testRuntime({ handlers: [Desk], plugins: [guard], redelivery: { maxDeliveries: 1 } });

  await kit.publish(commands, { type: 'refund' });
  await kit.settled();

  expect(kit.deadLetters(commands).map(({ reason }) => reason)).toEqual([expect.stringContaining('not a copy')]);
});
