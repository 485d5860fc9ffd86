// The cost of a transaction on the embedded broker, for a handler that publishes one message per input.
import { Runtime, defineHandler, success, topic, type HandlerOptions } from '../../src/index.js';
import { silentLogger } from './runtime-benchmark.js';
import { Stopwatch } from '../harness/stopwatch.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';
import { SUBSCRIPTION, TOPIC_NAME, backlogOf } from '../harness/workload.js';

const IN_FLIGHT = 64;
const MESSAGES = 2_000;

type Options = Pick<HandlerOptions, 'transactional'>;

export const transactionalBenchmark: Benchmark = {
  name: 'transactional',
  processes: 2,
  rounds: 5,
  variants: [false, true].flatMap(variantsOf),
};

function variantsOf(isKeyed: boolean): readonly Variant[] {
  const variant = (name: string, options: Options): Variant => ({
    name: isKeyed ? `${name}, keyed` : name,
    warmUpRounds: 3,
    measure: () => measure(options, isKeyed),
  });
  const plain = variant('plain', {});
  return [
    plain,
    { ...variant('transactional', { transactional: true }), baseline: plain.name },
    { ...variant('group: false', { transactional: { group: false } }), baseline: plain.name },
  ];
}

/** From the first run to the last settlement. */
async function measure(options: Options, isKeyed: boolean): Promise<Measurement> {
  const transport = await backlogOf(MESSAGES);
  const stopwatch = new Stopwatch();
  let begun = false;
  let published = 0;
  let settled = 0;
  let allSettled!: () => void;
  const last = new Promise<void>((resolve) => (allSettled = resolve));
  const receipts = topic('receipts');
  const handler = defineHandler({
    ...options,
    name: 'charge',
    source: TOPIC_NAME,
    subscription: SUBSCRIPTION,
    concurrency: IN_FLIGHT,
    publishes: [receipts],
    handle: () => {
      if (!begun) stopwatch.restart();
      begun = true;
      published++;
      return success(receipts.message('paid', { key: isKeyed ? `key-${published}` : undefined }));
    },
  });
  const onSettled = (): void => {
    if (++settled === MESSAGES) allSettled();
  };
  const plugins = [{ name: 'counter', onSettled }];
  const runtime = await Runtime.start({ transport, handlers: [handler], logger: silentLogger, plugins });
  await last;
  const measurement = stopwatch.perMessage(MESSAGES);
  await runtime.drain({ deadlineMs: 1_000 });
  return measurement;
}
