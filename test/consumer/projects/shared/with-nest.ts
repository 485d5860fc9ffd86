// Discovery, request scope, publishers, workflows, logging and shutdown order, on the project's version of NestJS.
import 'reflect-metadata';
import { deepStrictEqual, match, rejects, strictEqual } from 'node:assert';
import { EventEmitter, once } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { Inject, Injectable, Module, Scope } from '@nestjs/common';
import { NestFactory, REQUEST } from '@nestjs/core';
import { RuntimeRef, fixedBackoff, retry, success } from 'pulsework';
import type { Delivery, Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded } from 'pulsework/embedded';
import { PulseworkModule } from 'pulsework/nestjs';
import { WorkflowsRef, memoryWorkflowStore } from 'pulsework/workflow';
import { Billing, Shipping, orders } from './billing.js';

const signals = new EventEmitter();
const events: string[] = [];
const outcomes: string[] = [];

@Injectable()
class Database {
  onModuleDestroy(): void {
    events.push('database closed');
  }
}

@Injectable({ scope: Scope.REQUEST })
class Session {
  constructor(
    @Inject(REQUEST) readonly delivery: Delivery<string>,
    readonly database: Database,
  ) {}
  [Symbol.dispose](): void {
    events.push(`session ${this.delivery.attempt} disposed`);
  }
}

@Handler({ subscription: 'scoped' })
class Scoped {
  constructor(readonly session: Session) {}
  @Subscribe(orders)
  async charge(): Promise<Outcome> {
    if (this.session.delivery.attempt === 1) return retry();
    signals.emit('running');
    await once(signals, 'draining');
    await setImmediate();
    return success();
  }
}

@Injectable()
class Checkout {
  constructor(
    readonly runtime: RuntimeRef,
    readonly workflows: WorkflowsRef,
  ) {}
  async onApplicationBootstrap(): Promise<void> {
    await this.runtime.publisher(orders).publish('A-1');
  }
}

@Module({ providers: [{ provide: 'delayMs', useValue: 1 }], exports: ['delayMs'] })
class Settings {}

@Module({
  imports: [
    PulseworkModule.forRootAsync({
      imports: [Settings],
      inject: ['delayMs'],
      useFactory: async (delayMs: number) => ({
        transport: embedded(),
        redelivery: { backoff: fixedBackoff(delayMs) },
        workflows: { store: memoryWorkflowStore() },
        plugins: [
          {
            name: 'probe',
            onDrain: () => void signals.emit('draining'),
            onSettled: ({ handler, outcome }) => {
              if (handler === 'Scoped.charge') outcomes.push(outcome);
            },
          },
        ],
      }),
    }),
  ],
  providers: [Database, Session, Scoped, Checkout, Shipping, { provide: 'billing', useFactory: () => new Billing() }],
})
class App {}

@Module({ imports: [PulseworkModule.forRoot({ transport: embedded() })], providers: [Shipping] })
class WithoutStore {}

async function main(): Promise<void> {
  const lines: string[] = [];
  const log = (message: string): void => void lines.push(message);
  const options = { logger: { log, warn: log, error: log }, abortOnError: false };
  await rejects(NestFactory.createApplicationContext(WithoutStore, options), /need the option "workflows"/);

  const running = once(signals, 'running');
  const app = await NestFactory.createApplicationContext(App, options);
  const workflows = await app.get(Checkout).workflows.get();
  strictEqual(await (await workflows.start(Shipping, { id: 'A-1', input: 'A-1' })).result(), 'shipped A-1');
  await running;
  await app.close();

  deepStrictEqual(events, ['session 1 disposed', 'session 2 disposed', 'database closed']);
  match(lines.join('\n'), /^runtime started .*Billing\.charge/m);
  console.log(...outcomes);
}

void main();
