// What `when` costs: a class with four routes beside a class with one method, on the same backlog.
import { Handler, Subscribe } from '../../decorators/index.js';
import { Runtime, success, type Delivery, type Outcome, type PayloadOf } from '../../src/index.js';
import type { Benchmark, Measurement } from '../harness/variant.js';
import { HandlerWork, MESSAGES, SUBSCRIPTION, backlogOf, orders } from '../harness/workload.js';
import { silentLogger } from './runtime-benchmark.js';

const IN_FLIGHT = 64;
const COUNTRIES = ['BE', 'DE', 'FR', 'NL'];
const warmUpRounds = 4;

type Order = Delivery<PayloadOf<typeof orders>>;

class Billing {
  readonly #work: HandlerWork;

  constructor(work: HandlerWork) {
    this.#work = work;
  }

  protected async charge({ payload }: Order): Promise<Outcome> {
    await this.#work.run(payload);
    return success();
  }
}

/** @param matches the options of each method. */
function billingWith(matches: readonly object[]): typeof Billing {
  class Routes extends Billing {}
  for (const [at, match] of matches.entries()) {
    const descriptor = { value: Routes.prototype['charge'] };
    Object.defineProperty(Routes.prototype, `charge${at}`, descriptor);
    Subscribe(orders, match)(Routes.prototype, `charge${at}`, descriptor);
  }
  Handler({ subscription: SUBSCRIPTION, concurrency: IN_FLIGHT })(Routes);
  return Routes;
}

async function measure(handlerClass: typeof Billing): Promise<Measurement> {
  const transport = await backlogOf(MESSAGES, undefined, (n) => ({ country: COUNTRIES[n % COUNTRIES.length] ?? '' }));
  const work = new HandlerWork(IN_FLIGHT);
  const resolve = (): object => new handlerClass(work);
  const runtime = await Runtime.start({ transport, handlers: [handlerClass], resolve, logger: silentLogger });
  const measurement = await work.measured(transport);
  await runtime.drain();
  return measurement;
}

const baseline = 'one method';
const classes = {
  [baseline]: billingWith([{}]),
  when: billingWith(COUNTRIES.map((country) => ({ when: { country } }))),
  whenProperty: billingWith(COUNTRIES.map((country) => ({ whenProperty: { country } }))),
};

export const routingBenchmark: Benchmark = {
  name: 'routing',
  processes: 5,
  rounds: 12,
  variants: Object.entries(classes).map(([name, handlerClass]) => ({
    name,
    warmUpRounds,
    ...(name !== baseline && { baseline }),
    measure: () => measure(handlerClass),
  })),
};
