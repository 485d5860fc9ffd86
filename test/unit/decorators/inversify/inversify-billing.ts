// A handler class with injected services, for the tests of Inversify containers.
import 'reflect-metadata';
import { Container, inject, injectable, postConstruct } from 'inversify';
import { onTestFinished, vi } from 'vitest';
import { Handler, Subscribe } from '../../../../decorators/index.js';
import { inversifyResolver } from '../../../../decorators/inversify.js';
import { embedded } from '../../../../src/embedded.js';
import { Runtime, RuntimeRef, success, topic } from '../../../../src/index.js';

export const orders = topic<string>('orders');

/** Returns a handler class with one injected service, and the instance that handled each message. */
export function billing(...decorators: ParameterDecorator[]) {
  const calls: Billing[] = [];
  @Handler({ subscription: 'billing' })
  class Billing {
    constructor(readonly service: unknown = null) {}

    @Subscribe(orders)
    charge() {
      calls.push(this);
      return success();
    }
  }
  for (const decorate of decorators) decorate(Billing, undefined, 0);
  return { Billing, calls };
}

/** A request-scoped handler whose singleton runs `connect` in `@postConstruct`. */
export function billingWithBank(connect: (runtime: RuntimeRef) => Promise<unknown>) {
  @injectable('Singleton')
  class Bank {
    constructor(@inject(RuntimeRef) readonly runtime: RuntimeRef) {}

    @postConstruct()
    async open() {
      await connect(this.runtime);
    }
  }
  const { Billing, calls } = billing(inject(Bank));
  injectable('Request')(Billing);
  const container = new Container();
  container.bind(Bank).toSelf();
  return { Billing, calls, container };
}

export async function startAndSetReference({ Billing, container }: ReturnType<typeof billingWithBank>) {
  const reference = new RuntimeRef();
  container.bind(RuntimeRef).toConstantValue(reference);
  const logger = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };
  const resolve = inversifyResolver(container);
  const runtime = await Runtime.start({ transport: embedded(), handlers: [Billing], resolve, logger });
  onTestFinished(async () => {
    await runtime.close();
  });
  reference.set(runtime);
  return runtime;
}
