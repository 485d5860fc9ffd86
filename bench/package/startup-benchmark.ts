// The CPU time of short processes that use the built package in a project from `pulsework init`, beside `node -e 0`.
// PULSEWORK_BENCH_OTHER_BUILD names another built checkout to compare `explain` with. It needs bash.
import { execFileSync } from 'node:child_process';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';

const ROOT = process.cwd();
const OTHER_BUILD = process.env['PULSEWORK_BENCH_OTHER_BUILD'];
const PROGRAM = 'node_modules/pulsework/dist/src/cli/bin.js';
const BARE_NODE = 'node -e 0';

export const startupBenchmark: Benchmark = {
  name: 'startup',
  processes: 1,
  rounds: 5,
  prepare: () => Promise.resolve(existsSync(join(ROOT, 'dist')) ? undefined : 'run "npm run build" first'),
  variants: [
    { ...command(BARE_NODE, ROOT, ['-e', '0']), baseline: undefined },
    command("import 'pulsework'", ROOT, ['--input-type=module', '-e', "import 'pulsework'"]),
    command('pulsework --version', ROOT, [PROGRAM, '--version']),
    command('explain, default project', ROOT, [PROGRAM, 'explain'], 'default'),
    command('explain, minimal project', ROOT, [PROGRAM, 'explain']),
    {
      ...command('explain, minimal project, other build', OTHER_BUILD ?? '', [PROGRAM, 'explain']),
      unavailable: () => (OTHER_BUILD === undefined ? 'PULSEWORK_BENCH_OTHER_BUILD is not set' : undefined),
    },
  ],
};

function command(name: string, checkout: string, args: readonly string[], template = 'minimal'): Variant {
  let project: string | undefined;
  const measure = (): Promise<Measurement> =>
    Promise.resolve({ 'CPU ms': cpuTimeMs((project ??= createProject(resolve(checkout), template)), args) });
  return { name, baseline: BARE_NODE, warmUpRounds: 1, measure };
}

/** The package is copied, because tsx compiles files outside node_modules. */
function createProject(checkout: string, template: string): string {
  const project = mkdtempSync(join(tmpdir(), 'pulsework-startup-'));
  process.once('exit', () => rmSync(project, { recursive: true, force: true }));
  const modules = join(project, 'node_modules');
  mkdirSync(modules);
  for (const name of readdirSync(join(ROOT, 'node_modules'))) {
    symlinkSync(join(ROOT, 'node_modules', name), join(modules, name));
  }
  for (const name of ['package.json', 'dist']) {
    cpSync(join(checkout, name), join(modules, 'pulsework', name), { recursive: true });
  }
  execFileSync(process.execPath, [join(ROOT, 'dist/src/cli/bin.js'), 'init', '--template', template], {
    cwd: project,
    stdio: 'pipe',
  });
  // Older builds reject this option, and `explain` does not use it.
  const config = join(project, 'pulsework.config.ts');
  writeFileSync(config, readFileSync(config, 'utf8').replace(/status: true,?/, ''));
  return project;
}

/** The last line of `times` has the user and system time of the shell's children. */
function cpuTimeMs(cwd: string, args: readonly string[]): number {
  const script = '"$@" > /dev/null && times';
  // Variables such as NODE_EXTRA_CA_CERTS add a fixed cost to every process, which would flatter the ratios.
  const env = { PATH: process.env['PATH'] };
  const output = execFileSync('bash', ['--norc', '-c', script, 'bash', process.execPath, ...args], {
    cwd,
    env,
    encoding: 'utf8',
  });
  const times = [...output.matchAll(/(\d+)m([\d.]+)s/g)].slice(-2);
  return times.reduce((sum, [, minutes, seconds]) => sum + (Number(minutes) * 60 + Number(seconds)) * 1_000, 0);
}
