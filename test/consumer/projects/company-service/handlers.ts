// Each place where a service can put the company's decorator. It compiles with either kind of decorators.
import { RequiresTenant, Tenant } from '@acme/platform';
import { inject } from 'inversify';
import { success, topic, type Delivery, type Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';

export type Command = { type: 'refund' | 'view' };
export const commands = topic<Command>('commands');

function ran(name: string, tenant: string | undefined): Outcome {
  console.log(`ran ${name} for ${tenant}`);
  return success();
}

const run = ({ subscription, properties }: Delivery) => ran(subscription, properties['tenant']);

type Method = (this: unknown, ...args: unknown[]) => unknown;

function Wrapped(target: unknown, _member: unknown, descriptor?: PropertyDescriptor): never {
  const method = (descriptor?.value ?? target) as Method;
  const value: Method = function (...args) {
    return method.apply(this, args);
  };
  return (descriptor === undefined ? value : { ...descriptor, value }) as never;
}

@Handler({ subscription: 'desk' })
class Desk {
  constructor(private readonly tenant: Tenant) {}

  @RequiresTenant()
  @Subscribe(commands, { when: { type: 'refund' } })
  refund(): Outcome {
    return ran('refund', this.tenant.id);
  }

  @Subscribe(commands, { when: { type: 'view' } })
  view(): Outcome {
    return ran('view', this.tenant.id);
  }
}
inject(Tenant)(Desk, undefined, 0);

@Handler()
class Methods {
  @RequiresTenant()
  @Subscribe(commands, { subscription: 'batch', batch: { maxMessages: 3, maxWaitMs: 10 } })
  batch(deliveries: readonly Delivery[]): Map<Delivery, Outcome> {
    return new Map(deliveries.map((each) => [each, run(each)]));
  }

  @Wrapped
  @RequiresTenant()
  @Subscribe(commands, { subscription: 'wrapped' })
  wrapped(delivery: Delivery): Outcome {
    return run(delivery);
  }
}

@RequiresTenant()
class MarkedClass {
  @Subscribe(commands)
  handle(delivery: Delivery): Outcome {
    return run(delivery);
  }
}

@Handler({ subscription: 'inherited' })
class Inherited extends MarkedClass {}

class MarkedMethod {
  @RequiresTenant()
  @Subscribe(commands)
  handle(_delivery: Delivery): Outcome {
    throw new Error('a subclass overrides this');
  }
}

@Handler({ subscription: 'overridden' })
class Overridden extends MarkedMethod {
  override handle(delivery: Delivery): Outcome {
    return run(delivery);
  }
}

/** Gets its options from a call, as in a factory, and has no decorator of its own. */
class Configured {
  @RequiresTenant()
  @Subscribe(commands)
  handle(delivery: Delivery): Outcome {
    return run(delivery);
  }
}
Handler({ subscription: 'configured' })(Configured);

export const handlers = [Desk, Methods, Inherited, Overridden, Configured];
