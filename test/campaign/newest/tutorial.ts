// Follows the manual: the guides' commands to install and to instrument a project, and the tutorial's steps 2 to 5.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { readManifest } from '../../../src/tools/cli/manifest.js';
import { textOf } from '../../architecture/source-files.js';
import { ROOT } from '../../support/repository-root.js';
import type { NewestLab } from './newest-lab.js';

const OUTPUT_TIMEOUT_MS = 180_000;
/** Without `--no`, npx would fetch a package of that name if the install had left no program. */
const PULSEWORK = 'npx --no pulsework';

function commandIn(page: string, pattern: RegExp): string {
  const [command] = pattern.exec(textOf(page)) ?? [];
  if (command === undefined) throw new Error(`${page} has no command like ${String(pattern)}`);
  return command;
}

/** @param source a tarball or a git URL */
export async function followTutorial(lab: NewestLab, name: string, source: string): Promise<void> {
  const parent = lab.newFolder(name);
  const project = join(parent, 'my-worker');
  const install = commandIn('docs/guides/start/project-setup.md', /^npm install .*my-worker.* SOURCE$/m);
  await lab.run(parent, install.replace('SOURCE', `"${source}"`));
  await lab.run(project, `${PULSEWORK} init --install`);
  // As a colleague or a pipeline does.
  await lab.run(project, 'npm ci');
  await lab.run(project, commandIn('docs/guides/production/tracing.md', /^npm install .*sdk-node.*$/m));

  const { dependencies, devDependencies } = readManifest(project);
  const names = Object.keys({ ...dependencies, ...devDependencies, ...readManifest(ROOT).peerDependencies });
  await lab.installNewest(
    project,
    names.filter((other) => other !== 'pulsework'),
  );
  await lab.run(project, 'npm run build');
  await lab.expectOutput(project, 'npm test', /pass [1-9]/);
  await loadEntryPoints(lab, project);
  await fixDeadLetter(lab, project);
}

/** The tutorial uses only some of the peers. */
async function loadEntryPoints(lab: NewestLab, project: string): Promise<void> {
  const { exports } = JSON.parse(textOf('package.json')) as { readonly exports: object };
  const entryPoints = Object.keys(exports).filter((path) => !path.endsWith('.json'));
  const imports = entryPoints.map((path) => `import '${path.replace('.', 'pulsework')}';\n`);
  writeFileSync(join(project, 'entry-points.mjs'), imports.join(''));
  await lab.run(project, 'node entry-points.mjs');
}

async function fixDeadLetter(lab: NewestLab, project: string): Promise<void> {
  const dev = startDev(lab, project);
  try {
    await dev.prints(/runtime started/);
    await lab.run(project, `${PULSEWORK} publish orders orders.ndjson`);
    await dev.prints(/charged A-1.*shipped A-1/s);
    await dev.prints(/unsupported currency EUR/);
    await lab.expectOutput(project, `${PULSEWORK} dead-letters list`, /unsupported currency EUR/);

    const handler = join(project, 'src/billing.ts');
    writeFileSync(handler, readFileSync(handler, 'utf8').replace("['USD']", "['USD', 'EUR']"));
    await dev.prints(/runtime started.*runtime started/s);
    await lab.expectOutput(project, `${PULSEWORK} dead-letters redrive --yes`, /charged A-2/);
    await dev.prints(/shipped A-2/);
    await lab.expectOutput(project, `${PULSEWORK} workflows list`, /^(?=.*A-1)(?=.*A-2)/s);
    await lab.expectOutput(project, `${PULSEWORK} dead-letters list --json`, /^(?!.*A-2)/s);
  } finally {
    await dev.stop();
  }
}

/** Starts the program without npx, so that it receives the signal. */
function startDev(lab: NewestLab, project: string): { prints(text: RegExp): Promise<void>; stop(): Promise<void> } {
  const child = spawn(join(project, 'node_modules/.bin/pulsework'), ['dev', '--port', '0'], {
    cwd: project,
    env: lab.env,
  });
  const closed = once(child, 'close');
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += String(chunk)));
  return {
    async prints(text) {
      const timeout = AbortSignal.timeout(OUTPUT_TIMEOUT_MS);
      while (!text.test(output)) {
        if (timeout.aborted || child.exitCode !== null) {
          throw new Error(`"dev" did not print ${String(text)}:\n${output}`);
        }
        await sleep(100);
      }
    },
    async stop() {
      child.kill('SIGINT');
      await closed;
    },
  };
}
