// Messages per second while draining a backlog on a real broker. Each job runs as a handler and as hand-written loops.
import { otherBuildProblem } from '../harness/builds.js';
import type { Benchmark, Variant } from '../harness/variant.js';
import { JavaProgram } from '../wire/wire-java.js';
import { handler } from './handlers.js';
import { MAX_PUBLISHES, MAX_TRANSACTIONS, TRANSACTION_SIZE, outputOf, type Consume } from './jobs.js';
import {
  acknowledgingOfficialLoop,
  officialClientProblem,
  publishingOfficialLoop,
  tracedOfficialLoop,
} from './official-loops.js';
import { LEAD_IN_MS, ROUND_MS, Round } from './round.js';
import { prepareBacklog, prepareLink, serviceUrlOf, topicOf, type Backlog } from './setup.js';
import { acknowledgingWireLoop, publishingWireLoop, tracedWireLoop, transactionalWireLoop } from './wire-loops.js';

const WIRE_LOOP = 'WireClient loop';
const OFFICIAL_LOOP = 'official client loop';
const JAVA_LOOP = 'Java client loop';
const SHARED_HANDLER = 'handler, Shared';
const WARM_UP_ROUNDS = 3;

const BATCHED: Backlog = { messages: 200_000, batched: true, keyed: false };
const UNBATCHED: Backlog = { messages: 50_000, batched: false, keyed: false };

/** Where a benchmark's consumers read. */
interface Source {
  readonly backlog: Backlog;
  readonly eachWayMs: number;
}

export const throughputBenchmarks: readonly Benchmark[] = [
  ...[BATCHED, UNBATCHED].flatMap((backlog) => [0, 1, 5].map((eachWayMs) => acknowledging({ backlog, eachWayMs }))),
  ...[BATCHED, UNBATCHED].map((backlog) => ordered({ backlog: { ...backlog, keyed: true }, eachWayMs: 1 })),
  ...[BATCHED, UNBATCHED].map((backlog) => publishing({ backlog, eachWayMs: 1 })),
  traced({ backlog: BATCHED, eachWayMs: 1 }),
  transactional({ backlog: { ...BATCHED, transactions: true }, eachWayMs: 1 }),
];

function acknowledging(source: Source): Benchmark {
  const otherBuild = { unavailable: otherBuildProblem };
  return benchmark(`worker/${inputOf(source)}/${source.eachWayMs}ms`, source, [
    variant(source, WIRE_LOOP, acknowledgingWireLoop('this build')),
    variant(source, SHARED_HANDLER, handler({})),
    variant(source, 'handler, Failover', handler({ type: 'failover' })),
    officialLoop(source, acknowledgingOfficialLoop),
    javaLoop(source, 'acknowledge'),
    {
      ...variant(source, `other build, ${WIRE_LOOP}`, acknowledgingWireLoop('other build')),
      ...otherBuild,
      otherBaselines: [],
    },
    {
      ...variant(source, `other build, ${SHARED_HANDLER}`, handler({}, { build: 'other build' })),
      ...otherBuild,
      baseline: SHARED_HANDLER,
      otherBaselines: [],
    },
  ]);
}

function ordered(source: Source): Benchmark {
  return benchmark(`worker/ordered/${inputOf(source)}`, source, [
    variant(source, WIRE_LOOP, acknowledgingWireLoop('this build')),
    variant(source, 'handler, key ordering', handler({ type: 'key-shared', ordering: 'key' })),
  ]);
}

function publishing(source: Source): Benchmark {
  return benchmark(`worker/publishing/${inputOf(source)}`, source, [
    variant(source, WIRE_LOOP, publishingWireLoop()),
    // The limit for a handler with default options, which also stores one entry per message.
    {
      ...variant(source, `${WIRE_LOOP}, no batching`, publishingWireLoop({ batching: false })),
      otherBaselines: [OFFICIAL_LOOP, 'handler, default options'],
    },
    variant(source, 'handler, default options', handler({}, { publishes: 'default' })),
    variant(source, 'handler, batching', handler({}, { publishes: 'batched' })),
    {
      ...variant(source, 'other build, default options', handler({}, { publishes: 'default', build: 'other build' })),
      unavailable: otherBuildProblem,
      baseline: 'handler, default options',
    },
    officialLoop(source, publishingOfficialLoop),
    javaLoop(source, 'publish'),
  ]);
}

function traced(source: Source): Benchmark {
  return benchmark('worker/traced', source, [
    variant(source, WIRE_LOOP, tracedWireLoop),
    variant(source, 'handler, all sampled', handler({}, { sampledShare: 1 })),
    variant(source, 'handler, 1% sampled', handler({}, { sampledShare: 0.01 })),
    officialLoop(source, tracedOfficialLoop),
  ]);
}

/** The official client has no transactions. */
function transactional(source: Source): Benchmark {
  const grouped = { transactional: { group: true } };
  const ungrouped = handler({ transactional: true }, { publishes: 'default' });
  return benchmark('worker/transactional', source, [
    variant(source, WIRE_LOOP, transactionalWireLoop),
    variant(source, 'handler, group', handler(grouped, { publishes: 'default' })),
    variant(source, 'handler, one transaction per input', ungrouped),
    javaLoop(source, 'transactional'),
  ]);
}

function inputOf({ backlog }: Source): string {
  return backlog.batched ? 'batched' : 'unbatched';
}

function benchmark(name: string, { backlog, eachWayMs }: Source, variants: readonly Variant[]): Benchmark {
  return {
    name,
    processes: 1,
    // A delay of 1 ms gives the headline ratios. Single rounds vary by a third, so their medians need many.
    rounds: eachWayMs === 1 ? 15 : 3,
    prepare: async () => (await prepareLink(eachWayMs, backlog)) ?? prepareBacklog(backlog),
    variants,
  };
}

function variant({ backlog, eachWayMs }: Source, name: string, consume: Consume): Variant {
  return {
    name,
    warmUpRounds: WARM_UP_ROUNDS,
    baseline: name === WIRE_LOOP ? undefined : WIRE_LOOP,
    otherBaselines: name.startsWith('handler') ? [OFFICIAL_LOOP, JAVA_LOOP] : [],
    measure: async () => {
      const round = new Round(backlog.messages);
      await consume(serviceUrlOf(eachWayMs, backlog), topicOf(backlog), round);
      return round.result;
    },
  };
}

function officialLoop(source: Source, consume: Consume): Variant {
  return { ...variant(source, OFFICIAL_LOOP, consume), unavailable: officialClientProblem };
}

function javaLoop({ backlog, eachWayMs }: Source, job: 'acknowledge' | 'publish' | 'transactional'): Variant {
  let program: JavaProgram | undefined;
  return {
    name: JAVA_LOOP,
    warmUpRounds: WARM_UP_ROUNDS,
    baseline: WIRE_LOOP,
    measure: () => {
      const topics = [topicOf(backlog), outputOf(topicOf(backlog))];
      const limits = [LEAD_IN_MS, ROUND_MS, MAX_PUBLISHES, TRANSACTION_SIZE, MAX_TRANSACTIONS].map(String);
      program ??= JavaProgram.start('WorkerBenchmark', [job, serviceUrlOf(eachWayMs, backlog), ...topics, ...limits]);
      return program.measure(backlog.messages);
    },
  };
}
