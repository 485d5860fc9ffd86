// Messages per second while draining a backlog on a real broker: handlers with default options and hand-written loops.
import type { Benchmark, Variant } from '../harness/variant.js';
import { prepareBroker } from '../wire/wire-broker.js';
import { JavaProgram } from '../wire/wire-java.js';
import { handler, officialClientProblem, officialLoop, wireLoop, type Consume } from './consumers.js';
import { LEAD_IN_MESSAGES, ROUND_MS, Round } from './round.js';
import { prepareBacklog, prepareLink, serviceUrlOf, topicOf, type Backlog } from './setup.js';

const WIRE_LOOP = 'WireClient loop';
const OFFICIAL_LOOP = 'official client loop';
const WARM_UP_ROUNDS = 3;

export const throughputBenchmarks: readonly Benchmark[] = [true, false].flatMap((batched) =>
  [0, 1, 5].map((eachWayMs) => benchmarkOf(batched, eachWayMs)),
);

function benchmarkOf(batched: boolean, eachWayMs: number): Benchmark {
  const plain: Backlog = { messages: batched ? 200_000 : 50_000, batched, keyed: false };
  const keyed: Backlog = { ...plain, keyed: true };
  const variant = (name: string, consume: Consume, backlog = plain): Variant => ({
    name,
    warmUpRounds: WARM_UP_ROUNDS,
    baseline: name === WIRE_LOOP ? undefined : WIRE_LOOP,
    measure: async () => {
      const round = new Round(backlog.messages);
      await consume(serviceUrlOf(eachWayMs), topicOf(backlog), round);
      return round.result;
    },
  });
  return {
    name: `worker/${batched ? 'batched' : 'unbatched'}/${eachWayMs}ms`,
    processes: 1,
    // The 1 ms cells give the headline ratios. Fewer rounds elsewhere keep the whole run short.
    rounds: eachWayMs === 1 ? 5 : 3,
    prepare: async () => {
      const missing = await prepareBroker();
      if (missing === undefined) await Promise.all([prepareLink(eachWayMs), ...[plain, keyed].map(prepareBacklog)]);
      return missing;
    },
    variants: [
      variant(WIRE_LOOP, wireLoop),
      { ...variant('handler, Shared', handler({})), secondBaseline: OFFICIAL_LOOP },
      { ...variant('handler, Failover', handler({ type: 'failover' })), secondBaseline: OFFICIAL_LOOP },
      { ...variant(OFFICIAL_LOOP, officialLoop), unavailable: officialClientProblem },
      javaLoop(eachWayMs, plain),
      variant('handler, one outgoing message', handler({}, { publishes: true })),
      variant('handler, key ordering', handler({ type: 'key-shared', ordering: 'key' }), keyed),
    ],
  };
}

function javaLoop(eachWayMs: number, backlog: Backlog): Variant {
  let program: JavaProgram | undefined;
  return {
    name: 'Java client loop',
    warmUpRounds: WARM_UP_ROUNDS,
    baseline: WIRE_LOOP,
    measure: () => {
      const args = [serviceUrlOf(eachWayMs), topicOf(backlog), String(LEAD_IN_MESSAGES), String(ROUND_MS)];
      program ??= JavaProgram.start('WorkerBenchmark', args);
      return program.measure(backlog.messages);
    },
  };
}
