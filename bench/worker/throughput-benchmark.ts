// Messages per second while draining a backlog on a real broker. Each job runs as a handler and as hand-written loops.
import type { Logger } from '../../src/index.js';
import { onBothBuilds } from '../harness/builds.js';
import type { Benchmark, Variant } from '../harness/variant.js';
import { JavaProgram } from '../wire/wire-java.js';
import { handler, type HandlerJob } from './handlers.js';
import {
  HANDLER_TIMEOUT_MS,
  MAX_PUBLISHES,
  MAX_TRANSACTIONS,
  TRANSACTION_SIZE,
  outputOf,
  workerBenchmarkName,
  type Consume,
} from './jobs.js';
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
const UNBATCHED_WIRE_LOOP = `${WIRE_LOOP}, no batching`;
const OFFICIAL_LOOP = 'official client loop';
const JAVA_LOOP = 'Java client loop';
const UNGROUPED_HANDLER = 'handler, group: false';
const SHARED_HANDLER = 'handler, Shared';

interface Timing {
  readonly warmUpRounds: number;
  readonly leadInMs: number;
  readonly roundMs: number;
}

const SHORT_ROUNDS: Timing = { warmUpRounds: 3, leadInMs: LEAD_IN_MS, roundMs: ROUND_MS };
/** A round counts messages before their commits, so it must be long beside the second that those can take. */
const TRANSACTION_ROUNDS: Timing = { warmUpRounds: 2, leadInMs: 2_000, roundMs: 3_000 };

const BATCHED: Backlog = { messages: 200_000, batched: true, keyed: false };
const UNBATCHED: Backlog = { messages: 50_000, batched: false, keyed: false };

const discard = (): void => undefined;
/** Without `isEnabled`, the worker builds a debug line for each message. */
const OWN_LOGGER: Logger = { debug: discard, info: discard, warn: console.warn, error: console.error };

/** Where a benchmark's consumers read. */
interface Source {
  readonly backlog: Backlog;
  readonly eachWayMs: number;
  /** Whether each output has its own key. */
  readonly isKeyed?: boolean;
}

export const throughputBenchmarks: readonly Benchmark[] = [
  ...[BATCHED, UNBATCHED].flatMap((backlog) => [0, 1, 5].map((eachWayMs) => acknowledging({ backlog, eachWayMs }))),
  ...[BATCHED, UNBATCHED].map((backlog) => ordered({ backlog: { ...backlog, keyed: true }, eachWayMs: 1 })),
  traced({ backlog: BATCHED, eachWayMs: 1 }),
  singleOptions({ backlog: BATCHED, eachWayMs: 1 }),
  ...[false, true].flatMap((isKeyed) => [
    ...[BATCHED, UNBATCHED].map((backlog) => publishing({ backlog, eachWayMs: 1, isKeyed })),
    transactional({ backlog: { ...BATCHED, transactions: true }, eachWayMs: 1, isKeyed }),
  ]),
];

function acknowledging(source: Source): Benchmark {
  return benchmark(`worker/${inputOf(source)}/${source.eachWayMs}ms`, source, [
    ...onBothBuilds((build) => variant(source, WIRE_LOOP, acknowledgingWireLoop(build))),
    ...handlerVariants(source, SHARED_HANDLER, {}),
    ...handlerVariants(source, 'handler, Failover', { type: 'failover' }),
    officialLoop(source, acknowledgingOfficialLoop),
    javaLoop(source, 'acknowledge'),
  ]);
}

function ordered(source: Source): Benchmark {
  return benchmark(`worker/ordered/${inputOf(source)}`, source, [
    variant(source, WIRE_LOOP, acknowledgingWireLoop('this build')),
    ...handlerVariants(source, 'handler, key ordering', { type: 'key-shared', ordering: 'key' }),
  ]);
}

function publishing(source: Source): Benchmark {
  const { isKeyed = false } = source;
  return benchmark(workerBenchmarkName(`publishing/${inputOf(source)}`, isKeyed), source, [
    variant(source, WIRE_LOOP, publishingWireLoop(isKeyed)),
    // The limit for a handler with default options, which also stores one entry per message.
    {
      ...variant(source, UNBATCHED_WIRE_LOOP, publishingWireLoop(isKeyed, { batching: false })),
      otherBaselines: [OFFICIAL_LOOP, 'handler, default options'],
    },
    ...handlerVariants(source, 'handler, default options', {}, { publishes: 'default' }).map((each) => ({
      ...each,
      otherBaselines: [UNBATCHED_WIRE_LOOP, ...(each.otherBaselines ?? [])],
    })),
    ...handlerVariants(source, 'handler, batching', {}, { publishes: 'batched' }),
    officialLoop(source, publishingOfficialLoop(isKeyed)),
    javaLoop(source, 'publish'),
  ]);
}

function traced(source: Source): Benchmark {
  return benchmark('worker/traced', source, [
    variant(source, WIRE_LOOP, tracedWireLoop),
    ...handlerVariants(source, 'handler, all sampled', {}, { sampledShare: 1 }),
    ...handlerVariants(source, 'handler, 1% sampled', {}, { sampledShare: 0.01 }),
    officialLoop(source, tracedOfficialLoop),
  ]);
}

/** What each option adds to a handler that only acknowledges. */
function singleOptions(source: Source): Benchmark {
  const bare = variant(source, 'no options', handler({}));
  const withOption = [
    variant(source, 'timeout', handler({ timeoutMs: HANDLER_TIMEOUT_MS })),
    variant(source, 'metrics', handler({}, { metrics: true })),
    ...handlerVariants(source, 'own logger', {}, { logger: OWN_LOGGER }),
  ];
  return benchmark('worker/options', source, [
    { ...bare, baseline: undefined },
    ...withOption.map((each) => ({ ...each, baseline: bare.name, lessBaseline: true })),
  ]);
}

/** The official client has no transactions. */
function transactional(source: Source): Benchmark {
  const { isKeyed = false } = source;
  const grouped = { transactional: true };
  const single = { transactional: { group: false } };
  const variants = [
    variant(source, WIRE_LOOP, transactionalWireLoop(isKeyed)),
    ...handlerVariants(source, 'handler, default options', grouped, { publishes: 'default' }).map((each) => ({
      ...each,
      otherBaselines: [UNGROUPED_HANDLER, JAVA_LOOP],
    })),
    ...handlerVariants(source, 'handler, batching', grouped, { publishes: 'batched' }),
    ...handlerVariants(source, UNGROUPED_HANDLER, single, { publishes: 'default' }),
    javaLoop(source, 'transactional'),
  ];
  return { ...benchmark(workerBenchmarkName('transactional', isKeyed), source, variants), rounds: 5 };
}

function timingOf({ backlog }: Source): Timing {
  return backlog.transactions === true ? TRANSACTION_ROUNDS : SHORT_ROUNDS;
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

function variant(source: Source, name: string, consume: Consume): Variant {
  const { backlog, eachWayMs } = source;
  const { warmUpRounds, leadInMs, roundMs } = timingOf(source);
  return {
    name,
    warmUpRounds,
    baseline: name === WIRE_LOOP ? undefined : WIRE_LOOP,
    otherBaselines: name.startsWith('handler') ? [OFFICIAL_LOOP, JAVA_LOOP] : [],
    measure: async () => {
      const round = new Round(backlog.messages, roundMs, leadInMs);
      await consume(serviceUrlOf(eachWayMs, backlog), topicOf(backlog), round);
      return round.result;
    },
  };
}

function handlerVariants(
  source: Source,
  name: string,
  options: Parameters<typeof handler>[0],
  job: HandlerJob = {},
): readonly Variant[] {
  const { isKeyed = false } = source;
  return onBothBuilds((build) => variant(source, name, handler(options, { ...job, isKeyed, build })));
}

function officialLoop(source: Source, consume: Consume): Variant {
  return { ...variant(source, OFFICIAL_LOOP, consume), unavailable: officialClientProblem };
}

function javaLoop(source: Source, job: 'acknowledge' | 'publish' | 'transactional'): Variant {
  const { backlog, eachWayMs, isKeyed = false } = source;
  const { warmUpRounds, leadInMs, roundMs } = timingOf(source);
  let program: JavaProgram | undefined;
  return {
    name: JAVA_LOOP,
    warmUpRounds,
    baseline: WIRE_LOOP,
    measure: () => {
      const topics = [topicOf(backlog), outputOf(topicOf(backlog))];
      const limits = [leadInMs, roundMs, MAX_PUBLISHES, TRANSACTION_SIZE, MAX_TRANSACTIONS].map(String);
      const args = [job, serviceUrlOf(eachWayMs, backlog), ...topics, ...limits, String(isKeyed)];
      program ??= JavaProgram.start('WorkerBenchmark', args);
      return program.measure(backlog.messages);
    },
  };
}
