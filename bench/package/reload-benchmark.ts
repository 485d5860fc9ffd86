// The time from saving a handler until the worker of `pulsework dev` runs the new code, beside another build.
import { spawn } from 'node:child_process';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { otherBuildProblem, type Build } from '../harness/builds.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';
import { PLAIN_ENV, PROGRAM, createProject, requireBuiltPackage, type Template } from './project.js';

/** A quick edit. It also keeps the work that follows a reload out of the next variant's round. */
const EDIT_MS = 2_500;
const LAST_STARTUP_LINE: Readonly<Record<Template, string>> = {
  default: 'workflows started',
  minimal: 'runtime started',
};

export const reloadBenchmarks: readonly Benchmark[] = (['default', 'minimal'] as const).map((template) => ({
  name: `reload/${template}`,
  processes: 1,
  rounds: 5,
  prepare: requireBuiltPackage,
  variants: [
    { ...variant('this build', template), baseline: 'other build' },
    { ...variant('other build', template), unavailable: otherBuildProblem },
  ],
}));

function variant(build: Build, template: Template): Variant {
  let measure: Variant['measure'] | undefined;
  return { name: build, warmUpRounds: 1, measure: async () => (measure ??= await startDev(build, template))() };
}

/** The command ends with this process. */
async function startDev(build: Build, template: Template): Promise<Variant['measure']> {
  const cwd = createProject(build, template);
  const args = [PROGRAM, 'dev', '--port', '0', '--dashboard-port', '0'];
  const dev = spawn(process.execPath, args, { cwd, env: PLAIN_ENV, stdio: ['ignore', 'pipe', 'ignore'] });
  process.once('disconnect', () => dev.kill());
  const lines = createInterface({ input: dev.stdout })[Symbol.asyncIterator]();
  async function untilPrinted(text: string): Promise<void> {
    for (;;) {
      const line = await lines.next();
      if (line.done === true) throw new Error(`"pulsework dev" ended before it printed "${text}"`);
      if (line.value.includes(text)) return;
    }
  }
  await untilPrinted(LAST_STARTUP_LINE[template]);
  await sleep(EDIT_MS);
  let editCount = 0;
  return async (): Promise<Measurement> => {
    editCount += 1;
    const mark = `edit ${editCount} has loaded`;
    const savedMs = performance.now();
    appendFileSync(join(cwd, 'src/billing.ts'), `console.log('${mark}');\n`);
    await untilPrinted(mark);
    await untilPrinted(LAST_STARTUP_LINE[template]);
    const tookMs = performance.now() - savedMs;
    await sleep(EDIT_MS);
    return { 'ms/reload': tookMs };
  };
}
