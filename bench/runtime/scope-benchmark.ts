// What an Inversify scope for each message costs, beside a hand-written scope and beside a singleton.
import { Container, inject, injectable } from 'inversify';
import type { Delivery, Outcome, PayloadOf } from '../../src/index.js';
import { loadDecorators, loadEntryPoint, onBothBuilds, type Build } from '../harness/builds.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';
import { HandlerWork, MESSAGES, SUBSCRIPTION, TOPIC_NAME, backlogOf, orders } from '../harness/workload.js';
import { silentLogger } from './runtime-benchmark.js';

/** A hand-written scope asks one container for the class in each call. A dynamic one has a `toDynamicValue` service. */
type Scope = 'singleton' | 'hand-written' | 'request' | 'dynamic';

const BASELINE = 'hand-written scope';

export const scopeBenchmark: Benchmark = {
  name: 'scope',
  processes: 3,
  rounds: 3,
  variants: [
    variant('hand-written', 'this build'),
    ...onBothBuilds((build) => ({ ...variant('request', build), baseline: BASELINE })),
    { ...variant('dynamic', 'this build'), baseline: BASELINE },
    { ...variant('singleton', 'this build'), baseline: BASELINE },
  ],
};

function variant(scope: Scope, build: Build): Variant {
  let measure: Variant['measure'] | undefined;
  return { name: `${scope} scope`, warmUpRounds: 3, measure: async () => (measure ??= await setUp(scope, build))() };
}

/** The classes are created once, as in a program, because V8 would compile new ones again. */
async function setUp(scope: Scope, build: Build): Promise<() => Promise<Measurement>> {
  const { Runtime, defineHandler, success, topic } = await loadEntryPoint('index', build);
  const { Handler, Subscribe } = await loadDecorators('index', build);
  const { inversifyResolver } = await loadDecorators('inversify', build);
  const source = topic(TOPIC_NAME, { payload: orders.schema });

  @injectable()
  class Session {
    constructor(@inject(HandlerWork) readonly work: HandlerWork) {}
  }

  @Handler({ subscription: SUBSCRIPTION })
  class Billing {
    constructor(@inject(Session) private readonly session: Session) {}

    @Subscribe(source)
    async charge({ payload }: Delivery<PayloadOf<typeof orders>>): Promise<Outcome> {
      await this.session.work.run(payload);
      return success();
    }
  }

  const scopeByHand = (container: Container) => {
    container.bind(Billing).toSelf();
    return defineHandler({
      name: 'billing',
      source,
      subscription: SUBSCRIPTION,
      handle: async (delivery) => (await container.getAsync(Billing)).charge(delivery),
    });
  };

  return async () => {
    const transport = await backlogOf(MESSAGES);
    const work = new HandlerWork(1);
    const container = new Container();
    container.bind(HandlerWork).toConstantValue(work);
    const session = container.bind(Session);
    if (scope === 'dynamic') session.toDynamicValue(() => new Session(work)).inRequestScope();
    else if (scope === 'singleton') session.toSelf().inSingletonScope();
    else session.toSelf().inRequestScope();
    const handler = scope === 'hand-written' ? scopeByHand(container) : Billing;
    const resolve = inversifyResolver(container);
    const runtime = await Runtime.start({ transport, handlers: [handler], resolve, logger: silentLogger });
    const measurement = await work.measured(transport);
    await runtime.drain();
    return measurement;
  };
}
