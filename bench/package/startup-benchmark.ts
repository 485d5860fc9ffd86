// The CPU time of short processes that use the built package in a project from `pulsework init`, beside `node -e 0`.
// PULSEWORK_BENCH_OTHER_BUILD names another built checkout to compare `explain` with. It needs bash.
import { execFileSync } from 'node:child_process';
import { otherBuildProblem, type Build } from '../harness/builds.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';
import { PLAIN_ENV, PROGRAM, createProject, requireBuiltPackage, type Template } from './project.js';

const BARE_NODE = 'node -e 0';

export const startupBenchmark: Benchmark = {
  name: 'startup',
  processes: 1,
  rounds: 5,
  prepare: requireBuiltPackage,
  variants: [
    { ...command(BARE_NODE, ['-e', '0']), baseline: undefined },
    command("import 'pulsework'", ['--input-type=module', '-e', "import 'pulsework'"]),
    command('pulsework --version', [PROGRAM, '--version']),
    command('explain, default project', [PROGRAM, 'explain'], 'default'),
    command('explain, minimal project', [PROGRAM, 'explain']),
    {
      ...command('explain, minimal project, other build', [PROGRAM, 'explain'], 'minimal', 'other build'),
      unavailable: otherBuildProblem,
    },
  ],
};

function command(
  name: string,
  args: readonly string[],
  template: Template = 'minimal',
  build: Build = 'this build',
): Variant {
  let project: string | undefined;
  const measure = (): Promise<Measurement> =>
    Promise.resolve({ 'CPU ms': cpuTimeMs((project ??= createProject(build, template)), args) });
  return { name, baseline: BARE_NODE, warmUpRounds: 1, measure };
}

/** The last line of `times` has the user and system time of the shell's children. */
function cpuTimeMs(cwd: string, args: readonly string[]): number {
  const script = '"$@" > /dev/null && times';
  const output = execFileSync('bash', ['--norc', '-c', script, 'bash', process.execPath, ...args], {
    cwd,
    env: PLAIN_ENV,
    encoding: 'utf8',
  });
  const times = [...output.matchAll(/(\d+)m([\d.]+)s/g)].slice(-2);
  return times.reduce((sum, [, minutes, seconds]) => sum + (Number(minutes) * 60 + Number(seconds)) * 1_000, 0);
}
