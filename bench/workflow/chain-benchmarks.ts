// Workflow throughput and latency on Pulsar and PostgreSQL: against DBOS and Restate, from a client, with two workers, and with a full store.
import { fork } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import pg from 'pg';
import { otherBuildProblem, type Build } from '../harness/builds.js';
import { quantile } from '../harness/statistics.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';
import { prepareBroker, requiredVariable } from '../wire/wire-broker.js';
import { LARGE_VALUE, SHAPES, type Chain, type Engine } from './chain.js';
import { startDbos, startDbosClient, startPulsework, startPulseworkClient } from './chain-engines.js';
import { runLoad, type Load, type LoadResult } from './chain-load.js';
import { fillStore } from './full-store.js';
import { restateProblem, startRestateClient } from './restate-engine.js';
import { runningEngines } from './running-engines.js';
import { startTriggeredDbos, startTriggeredPulsework } from './triggered-engines.js';
import { preparePostgres } from './workflow-places.js';

const BUSY = { inFlight: 64, durationMs: 1_500 };
const SINGLE = { inFlight: 1, durationMs: 1_000 };
const QUIET = { inFlight: 1, durationMs: 3_000, idleMs: 1_100 };
const DATABASE_DELAY_MS = 1;
/** Workers that share the load take longer to reach optimized code. */
const SHARED_WARM_UP_ROUNDS = 8;
const SHORT: Chain = { steps: 3, stepMs: 0 };
const LONG: Chain = { steps: 20, stepMs: 0 };
const SHORT_BUSY: Load = { chain: SHORT, ...BUSY };
/** A single caller would need a minute to reach optimized code, and meanwhile shares the cores with the compiler. */
const COMPILER_WARM_UP: Load = { chain: SHORT, inFlight: 4, durationMs: 10_000 };

/** Returns one result for each worker process. */
type Fleet = (load: Load) => Promise<readonly LoadResult[]>;
type StartFleet = (schema: string, admin: pg.Pool) => Promise<Fleet>;

const dbos: StartFleet = (schema) => startDbos(schema).then(oneWorker);
const restateClient: StartFleet = () => startRestateClient().then(oneWorker);
const pulsework: StartFleet = (schema) => startPulsework(schema).then(oneWorker);
const otherBuild: StartFleet = (schema) => startPulsework(schema, 'other build').then(oneWorker);

const dbosClient = twoProcesses('DBOS', startDbosClient, 0);
const pulseworkClient = twoProcesses('Pulsework', startPulseworkClient, 0);
const otherBuildClient = twoProcesses('other build', (schema) => startPulseworkClient(schema, 'other build'), 0);

export const chainBenchmarks: readonly Benchmark[] = [
  benchmark(
    'workflow/dbos',
    [SHORT, LONG, { ...SHORT, stepMs: 1 }, { ...LONG, stepMs: 1 }].flatMap((chain) => compared({ chain, ...BUSY })),
  ),
  benchmark('workflow/triggered', triggered(SHORT_BUSY)),
  benchmark(
    'workflow/client',
    [SHORT, LONG].flatMap((chain) => againstDbos({ chain, ...BUSY }, dbosClient, pulseworkClient)),
  ),
  benchmark(
    'workflow/restate',
    [SINGLE, BUSY].flatMap((callers) => againstRestate(`${callers.inFlight} in flight`, { chain: SHORT, ...callers })),
    15,
  ),
  ...SHAPES.map((shape) =>
    benchmark(`workflow/shapes/${shape}`, againstRestate(shape, { chain: { ...SHORT, shape }, ...SINGLE })),
  ),
  benchmark('workflow/shapes/input', againstRestate('input', { chain: { ...SHORT, items: LARGE_VALUE }, ...SINGLE })),
  benchmark(
    'workflow/shapes/quiet',
    againstRestate('quiet', { chain: SHORT, ...QUIET }).map((each) => ({ ...each, warmUpRounds: 1 })),
  ),
  benchmark('workflow/shapes/distant', againstRestate('distant', { chain: SHORT, ...SINGLE }, withDistantDatabase)),
  benchmark(
    'workflow/latency',
    [SHORT, LONG].flatMap((chain) => compared({ chain, ...SINGLE })),
  ),
  benchmark(
    'workflow/workers',
    [
      variant('one worker', pulsework, SHORT_BUSY),
      variant('two workers, callers on one', twoProcesses('Pulsework', startPulsework, 0), SHORT_BUSY, 'one worker'),
      variant(
        'two workers, callers on both',
        twoProcesses('Pulsework', startPulsework, BUSY.inFlight / 2),
        SHORT_BUSY,
        'one worker',
      ),
    ].map((each) => ({ ...each, warmUpRounds: SHARED_WARM_UP_ROUNDS })),
  ),
  benchmark('workflow/full-store', [
    variant('full store', withFullStore, SHORT_BUSY, 'empty store'),
    variant('empty store', pulsework, SHORT_BUSY),
  ]),
];

function benchmark(name: string, variants: readonly Variant[], rounds: number = 5): Benchmark {
  const prepare = async (): Promise<string | undefined> => (await preparePostgres()) ?? prepareBroker();
  return { name, prepare, processes: 1, rounds, variants };
}

function label({ steps, stepMs }: Chain): string {
  return stepMs === 0 ? `${steps} empty steps` : `${steps} steps of ${stepMs} ms`;
}

function againstDbos(load: Load, startRival: StartFleet, start: StartFleet): readonly Variant[] {
  const baseline = `${label(load.chain)}, DBOS`;
  return [variant(baseline, startRival, load), variant(`${label(load.chain)}, Pulsework`, start, load, baseline)];
}

/** The CPU time and the commits do not cover Restate's server. */
function againstRestate(
  title: string,
  load: Load,
  wrap = (start: StartFleet): StartFleet => start,
): readonly Variant[] {
  const baseline = `${title}, Restate`;
  const own = `${title}, Pulsework`;
  return [
    { ...variant(baseline, restateClient, load), unavailable: restateProblem },
    variant(own, wrap(pulseworkClient), load, baseline),
    { ...variant(`${title}, other build`, wrap(otherBuildClient), load, own), unavailable: otherBuildProblem },
  ].map((each) => ({ ...each, warmUpRounds: SHARED_WARM_UP_ROUNDS }));
}

/** Compares a worker that starts its own workflows with DBOS and with another build. */
function compared(load: Load): readonly Variant[] {
  const other = variant(`${label(load.chain)}, other build`, otherBuild, load, `${label(load.chain)}, Pulsework`);
  return [...againstDbos(load, dbos, pulsework), { ...other, unavailable: otherBuildProblem }];
}

/** Each workflow is started by a message on Pulsar. */
function triggered(load: Load): readonly Variant[] {
  const onBuild =
    (build: Build): StartFleet =>
    (schema) =>
      startTriggeredPulsework(schema, build).then(oneWorker);
  const other = variant(
    `${label(load.chain)}, other build`,
    onBuild('other build'),
    load,
    `${label(load.chain)}, Pulsework`,
  );
  return [
    ...againstDbos(load, (schema) => startTriggeredDbos(schema).then(oneWorker), onBuild('this build')),
    { ...other, unavailable: otherBuildProblem },
  ].map((each) => ({ ...each, warmUpRounds: SHARED_WARM_UP_ROUNDS }));
}

function variant(name: string, start: StartFleet, load: Load, baseline?: string): Variant {
  let measure: Variant['measure'] | undefined;
  return { name, baseline, warmUpRounds: 3, measure: async () => (measure ??= await setUp(start, load))() };
}

/** The workers stay up between rounds, and end with the variant's process. */
async function setUp(start: StartFleet, load: Load): Promise<Variant['measure']> {
  const schema = `chain_${randomBytes(6).toString('hex')}`;
  const admin = new pg.Pool({ connectionString: requiredVariable('POSTGRES_URL'), max: 1 });
  const starting = start(schema, admin);
  let currentWork: Promise<unknown> = starting;
  const tearDown = async (): Promise<void> => {
    // An interrupted benchmark disconnects in the middle of a round.
    await currentWork;
    await runningEngines.disposeAsync();
    await admin.query(`DROP SCHEMA IF EXISTS ${schema} CASCADE`);
  };
  process.on('disconnect', () => void tearDown().finally(() => process.exit()));
  const started = await starting;
  const fleet: Fleet = async (each) => {
    await haltIfDisconnected();
    const results = started(each);
    currentWork = results;
    return results.finally(haltIfDisconnected);
  };
  if (load.inFlight === 1) await fleet(COMPILER_WARM_UP);
  return () => measureRound(fleet, load, admin);
}

/** Never resolves once the parent is gone, so that no further load begins and no result is sent. */
function haltIfDisconnected(): Promise<void> {
  return process.connected ? Promise.resolve() : new Promise(() => undefined);
}

async function measureRound(fleet: Fleet, load: Load, admin: pg.Pool): Promise<Measurement> {
  // Reopen the connections that the pools closed while other variants ran.
  await fleet({ chain: SHORT, inFlight: load.inFlight, durationMs: 200 });
  const commitsBefore = await writeTransactions(admin);
  const startMs = performance.now();
  const results = await fleet(load);
  const elapsedMs = performance.now() - startMs;
  const latenciesMs = results.flatMap((result) => result.latenciesMs);
  const count = latenciesMs.length;
  return {
    'ns/workflow': (elapsedMs * 1e6) / count,
    'cpu-ns/workflow': results.reduce((sum, { cpuUs }) => sum + cpuUs * 1e3, 0) / count,
    'p50-us': quantile(latenciesMs, 0.5) * 1e3,
    'commits/1,000 workflows': (((await writeTransactions(admin)) - commitsBefore) * 1e3) / count,
  };
}

async function writeTransactions(admin: pg.Pool): Promise<number> {
  const { rows } = await admin.query<{ id: string }>('SELECT pg_snapshot_xmax(pg_current_snapshot()) AS id');
  return Number(rows[0]?.id);
}

function oneWorker(engine: Engine): Fleet {
  return async (load) => [await runLoad(engine, load)];
}

/**
 * @param worker the engine of a worker in a second process
 * @param start starts the engine of this process
 * @param moved how many of the callers run in the second process
 */
function twoProcesses(
  worker: 'Pulsework' | 'DBOS' | 'other build',
  start: (schema: string) => Promise<Engine>,
  moved: number,
): StartFleet {
  return async (schema) => {
    const second = fork(new URL('chain-worker.js', import.meta.url), [worker, schema]);
    const fail = (): never => process.exit(1);
    second.on('exit', fail);
    runningEngines.defer(async () => {
      second.off('exit', fail).disconnect();
      await once(second, 'exit');
    });
    await once(second, 'message');
    const engine = await start(schema);
    return (load) => {
      second.send({ ...load, inFlight: moved });
      const answer = once(second, 'message').then(([result]) => result as LoadResult);
      return Promise.all([runLoad(engine, { ...load, inFlight: load.inFlight - moved }), answer]);
    };
  };
}

function withDistantDatabase(start: StartFleet): StartFleet {
  return async (schema, admin) => {
    const link = fork(new URL('distant-database.js', import.meta.url), [
      requiredVariable('POSTGRES_URL'),
      `${DATABASE_DELAY_MS}`,
    ]);
    [process.env['POSTGRES_URL']] = (await once(link, 'message')) as [string];
    return start(schema, admin);
  };
}

async function withFullStore(schema: string, admin: pg.Pool): Promise<Fleet> {
  const fleet = await pulsework(schema, admin);
  await fillStore(admin, schema);
  return fleet;
}
