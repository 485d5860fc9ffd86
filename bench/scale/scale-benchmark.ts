// How throughput grows with the number of workers, on a database that is 1 ms away and whose commits take 3 ms.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { onBothBuilds } from '../harness/builds.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';
import type * as Servers from './distant-postgres.js';
import type { FleetSettings } from './fleet.js';
import { SHAPES, type Shape } from './shapes.js';

/** It needs the tests' support code, which only the parent process can load. */
const SERVERS_MODULE = './distant-postgres.js';

let prepared: { readonly root: string; readonly postgres: Servers.DistantPostgres } | undefined;

export const scaleBenchmarks: readonly Benchmark[] = Object.entries(SHAPES).map(([name, shape]) => ({
  name: `scale/${name}`,
  startsOwnProcesses: true,
  processes: 1,
  rounds: positiveNumbers('PULSEWORK_BENCH_ROUNDS')?.[0] ?? 1,
  async prepare(root) {
    const { DistantPostgres, serversMissing } = (await import(SERVERS_MODULE)) as typeof Servers;
    const missing = serversMissing(shape.comparesPooler === true);
    if (missing === undefined) prepared ??= { root, postgres: await DistantPostgres.start() };
    return missing;
  },
  variants: variantsOf(name, shape),
}));

function positiveNumbers(variable: string): readonly number[] | undefined {
  const numbers = process.env[variable]?.split(',').map(Number);
  if (numbers?.some((each) => !Number.isInteger(each) || each < 1)) {
    throw new RangeError(`${variable} accepts only positive integers`);
  }
  return numbers;
}

/** The baseline of a variant has the fewest workers. That of a variant behind the pooler has no pooler. */
function variantsOf(name: string, shape: Shape): Variant[] {
  const counts = positiveNumbers('PULSEWORK_BENCH_WORKERS') ?? shape.workerCounts ?? [1, 4, 8];
  const fewest = Math.min(...counts);
  const label = (workers: number): string => (workers === 1 ? '1 worker' : `${workers} workers`);
  return counts.flatMap((workers) => {
    const slowdown = positiveNumbers('PULSEWORK_BENCH_SLOWDOWN')?.[0] ?? Math.round(shape.slowdown * workers ** 0.5);
    return (shape.comparesPooler === true ? [false, true] : [false]).flatMap((hasPooler) =>
      onBothBuilds((build) => {
        const baseline = `${build === 'this build' ? '' : `${build}, `}${label(hasPooler ? workers : fewest)}`;
        return {
          name: `${label(workers)}${hasPooler ? ', PgBouncer' : ''}`,
          warmUpRounds: 0,
          baseline: hasPooler || workers > fewest ? baseline : undefined,
          measure: () => measureFleet({ shape: name, build, workers, slowdown }, hasPooler),
        };
      }),
    );
  });
}

function measureFleet(settings: Omit<FleetSettings, 'url'>, hasPooler: boolean): Promise<Measurement> {
  if (prepared === undefined) throw new Error('the benchmark was not prepared');
  const program = join(prepared.root, 'bench', 'scale', 'fleet.js');
  return prepared.postgres.withDatabase(hasPooler, async (url, startDelays) => {
    const fleet = fork(program, [JSON.stringify({ ...settings, url })], {
      execArgv: process.execArgv.filter((flag) => flag.startsWith('--cpu-prof')),
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
    const exited = once(fleet, 'exit');
    const answer = async (): Promise<unknown> => {
      const [message] = (await Promise.race([once(fleet, 'message'), exited.then(() => [])])) as unknown[];
      if (message === undefined) throw new Error(`the workers of scale/${settings.shape} exited early`);
      return message;
    };
    await answer();
    startDelays(settings.slowdown);
    fleet.send('measure');
    const measurement = (await answer()) as Measurement;
    fleet.disconnect();
    await exited;
    return measurement;
  });
}
