// Injection by type, message scope and workflow classes, with Inversify.
import 'reflect-metadata';
import { deepStrictEqual, rejects } from 'node:assert';
import { Container, inject, injectable } from 'inversify';
import { consoleLogger, retry, success } from 'pulsework';
import type { Delivery, Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { DELIVERY, inversifyResolver } from 'pulsework/inversify';
import { testRuntime } from 'pulsework/testing';
import { Workflow, memoryWorkflowStore } from 'pulsework/workflow';
import { orders } from './billing.js';

@injectable()
class Ledger {
  readonly lines: string[] = [];
  [Symbol.dispose](): void {
    this.lines.push('the singleton was disposed');
  }
}

@injectable()
class Session {
  constructor(
    @inject(DELIVERY) readonly delivery: Delivery<string>,
    readonly ledger: Ledger,
  ) {}
  [Symbol.dispose](): void {
    this.ledger.lines.push(`${this.delivery.payload} ${this.delivery.attempt}`);
  }
}

@Handler({ subscription: 'scoped' })
class Scoped {
  constructor(readonly session: Session) {}
  @Subscribe(orders)
  charge(): Outcome {
    return this.session.delivery.attempt === 1 ? retry() : success();
  }
}

@Handler({ subscription: 'singleton' })
class Singleton {
  runs = 0;
  @Subscribe(orders)
  charge(): Outcome {
    return ++this.runs <= 2 ? retry() : success();
  }
}

let pools = 0;

@injectable()
class Pool {
  readonly number = ++pools;
}

@injectable()
class Connection {
  constructor(readonly pool: Pool) {}
  [Symbol.dispose](): void {}
}

const anything = { '~standard': { version: 1, vendor: 'test', validate: (value: unknown) => ({ value }) } } as const;

@Workflow('shipping', { version: 1, input: anything })
class Shipping {
  constructor(@inject(Connection) readonly connection: Connection) {}
  async run(): Promise<void> {}
}

/** The search for disposable services finds `Connection`, and does not create the auto-bound singleton again. */
async function startWorkflowWorker(): Promise<void> {
  const container = new Container({ defaultScope: 'Singleton', autobind: true });
  container.bind(Connection).toSelf().inRequestScope();
  const warnings: { services?: string[] }[] = [];
  const kit = await testRuntime({
    workflows: { store: memoryWorkflowStore(), definitions: [Shipping] },
    resolve: inversifyResolver(container),
    logger: consoleLogger({ level: 'warn', write: (line) => void warnings.push(JSON.parse(line)) }),
  });
  await kit.close();
  deepStrictEqual(
    { pools, services: warnings.map(({ services }) => services) },
    { pools: 1, services: [['Connection']] },
  );
}

async function main(): Promise<void> {
  await startWorkflowWorker();
  const container = new Container();
  container.bind(Session).toSelf().inRequestScope();
  await rejects(testRuntime({ handlers: [Scoped], resolve: inversifyResolver(container) }), {
    code: 'CONFIGURATION_INVALID',
  });
  container.bind(Ledger).toSelf().inSingletonScope();
  const kit = await testRuntime({ handlers: [Scoped, Singleton], resolve: inversifyResolver(container) });
  await Promise.all(['acme', 'globex'].map((tenant) => kit.publish(orders, tenant)));
  await kit.advanceBy(5_000);
  await kit.close();
  deepStrictEqual(container.get(Ledger).lines.sort(), ['acme 1', 'acme 2', 'globex 1', 'globex 2']);
  deepStrictEqual(kit.outcomes().filter(({ outcome }) => outcome === 'success').length, 4);
  console.log(...new Set(kit.outcomes().map(({ outcome }) => outcome)));
}

void main();
