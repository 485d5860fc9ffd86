// The headline benchmark: the handler of a project from `pulsework init`, beside hand-written loops that do the same
// job. Each round is a new process with one long-lived consumer, as in production.
import { onBothBuilds } from '../harness/builds.js';
import type { Benchmark, Variant } from '../harness/variant.js';
import { countExportedSpans, prepareCollector, registerExportedTracing } from '../telemetry/trace-collector.js';
import { handler } from './handlers.js';
import { HANDLER_TIMEOUT_MS, MAX_PUBLISHES, workerBenchmarkName, type Consume } from './jobs.js';
import { officialClientProblem, projectOfficialLoop } from './official-loops.js';
import type { ProjectJob } from './project-job.js';
import { FixedRound } from './round.js';
import { prepareBacklog, prepareLink, serviceUrlOf, topicOf, type Backlog } from './setup.js';
import { projectWireLoop } from './wire-loops.js';

const WIRE_LOOP = 'WireClient loop';
const OFFICIAL_LOOP = 'official client loop';

/** Node 26 still compiles after 20,000 messages. */
const WARM_UP_MESSAGES = 50_000;
const TIMED_MESSAGES = 50_000;
/** A loop can receive a few more messages before it sees that its round is over. */
const BACKLOG: Backlog = { messages: WARM_UP_MESSAGES + TIMED_MESSAGES + MAX_PUBLISHES, batched: true, keyed: false };
const EACH_WAY_MS = 1;
const MAX_DEOPTIMIZATIONS = 20;

export const projectBenchmarks: readonly Benchmark[] = [false, true].flatMap((isKeyed) =>
  [false, true].map((isTraced) => projectBenchmark({ isTraced, isKeyed })),
);

function projectBenchmark(loopJob: ProjectJob): Benchmark {
  const { isTraced, isKeyed } = loopJob;
  const job = { publishes: 'default', isKeyed, metrics: true, status: true } as const;
  return {
    name: workerBenchmarkName(`init/${isTraced ? 'traced' : 'untraced'}`, isKeyed),
    processes: Number(process.env['PULSEWORK_BENCH_ROUNDS'] ?? 5),
    rounds: 1,
    async prepare() {
      await prepareCollector();
      return (await prepareLink(EACH_WAY_MS)) ?? prepareBacklog(BACKLOG);
    },
    variants: [
      ...onBothBuilds((build) => ({
        ...variant('handler', handler({ timeoutMs: HANDLER_TIMEOUT_MS }, { ...job, build }), isTraced),
        baseline: OFFICIAL_LOOP,
        otherBaselines: [WIRE_LOOP],
        maxDeoptimizations: build === 'this build' ? MAX_DEOPTIMIZATIONS : undefined,
      })),
      { ...variant(WIRE_LOOP, projectWireLoop(loopJob), isTraced), maxDeoptimizations: MAX_DEOPTIMIZATIONS },
      { ...variant(OFFICIAL_LOOP, projectOfficialLoop(loopJob), isTraced), unavailable: officialClientProblem },
    ],
  };
}

function variant(name: string, consume: Consume, isTraced: boolean): Variant {
  return {
    name,
    warmUpRounds: 0,
    async measure() {
      if (isTraced) await registerExportedTracing();
      const round = new FixedRound(WARM_UP_MESSAGES, TIMED_MESSAGES);
      const spansBefore = round.started.then(countExportedSpans);
      const spansAfter = round.result.then(countExportedSpans);
      await consume(serviceUrlOf(EACH_WAY_MS), topicOf(BACKLOG), round);
      if (!isTraced) return round.result;
      const spans = (await spansAfter) - (await spansBefore);
      return { ...(await round.result), 'exported spans/100 messages': (spans * 100) / TIMED_MESSAGES };
    },
  };
}
