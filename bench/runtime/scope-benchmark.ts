// What an Inversify scope for each message costs, beside the same handler class as a singleton.
import { Container, inject, injectable } from 'inversify';
import type { Delivery, Outcome, PayloadOf } from '../../src/index.js';
import { loadDecorators, loadEntryPoint, onBothBuilds, type Build } from '../harness/builds.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';
import { HandlerWork, MESSAGES, SUBSCRIPTION, TOPIC_NAME, backlogOf, orders } from '../harness/workload.js';
import { silentLogger } from './runtime-benchmark.js';

type Scope = 'singleton' | 'request';

export const scopeBenchmark: Benchmark = {
  name: 'scope',
  processes: 3,
  rounds: 3,
  variants: [
    variant('singleton', 'this build'),
    ...onBothBuilds((build) => ({ ...variant('request', build), baseline: 'singleton scope', lessBaseline: true })),
  ],
};

function variant(scope: Scope, build: Build): Variant {
  let measure: Variant['measure'] | undefined;
  return { name: `${scope} scope`, warmUpRounds: 3, measure: async () => (measure ??= await setUp(scope, build))() };
}

/** The classes are created once, as in a program, because V8 would compile new ones again. */
async function setUp(scope: Scope, build: Build): Promise<() => Promise<Measurement>> {
  const { Runtime, success, topic } = await loadEntryPoint('index', build);
  const { Handler, Subscribe } = await loadDecorators('index', build);
  const { inversifyResolver } = await loadDecorators('inversify', build);

  @injectable()
  class Session {
    constructor(@inject(HandlerWork) readonly work: HandlerWork) {}
  }

  @Handler({ subscription: SUBSCRIPTION })
  class Billing {
    constructor(@inject(Session) private readonly session: Session) {}

    @Subscribe(topic(TOPIC_NAME, { payload: orders.schema }))
    async charge({ payload }: Delivery<PayloadOf<typeof orders>>): Promise<Outcome> {
      await this.session.work.run(payload);
      return success();
    }
  }

  return async () => {
    const transport = await backlogOf(MESSAGES);
    const work = new HandlerWork(1);
    const container = new Container();
    container.bind(HandlerWork).toConstantValue(work);
    const session = container.bind(Session).toSelf();
    if (scope === 'request') session.inRequestScope();
    else session.inSingletonScope();
    const resolve = inversifyResolver(container);
    const runtime = await Runtime.start({ transport, handlers: [Billing], resolve, logger: silentLogger });
    const measurement = await work.measured(transport);
    await runtime.drain();
    return measurement;
  };
}
