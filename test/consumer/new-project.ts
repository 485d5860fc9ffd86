// Creates a project with the commands of the set-up guide, and runs what its author runs on the first day.
import { deepEqual, match, ok } from 'node:assert/strict';
import { existsSync, globSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { textOf } from '../architecture/source-files.js';
import type { NewestLab } from '../campaign/newest/newest-lab.js';
import { buildImage } from '../support/process/dockerfile.js';

export type Manager = 'npm' | 'pnpm';

const LOCK_FILES: Readonly<Record<Manager, string>> = { npm: 'package-lock.json', pnpm: 'pnpm-lock.yaml' };

/** The guide's block of commands that installs `SOURCE` with this manager and runs `init`. */
function guideCommands(manager: Manager): string[] {
  const blocks =
    textOf('docs/guides/start/project-setup.md').match(/(?<=^```sh\n)[^`]*pulsework init --install$/gm) ?? [];
  const block = blocks.find((text) => new RegExp(`^${manager} .*SOURCE$`, 'm').test(text));
  ok(block, `the guide creates no project with ${manager}`);
  return block.split('\n');
}

/**
 * @param source a tarball, or a git URL with its commit
 * @returns the project's folder
 */
export async function createProject(lab: NewestLab, manager: Manager, source: string): Promise<string> {
  const parent = lab.newFolder(manager);
  const project = join(parent, 'my-worker');
  // Without `--no`, npx would fetch a package of that name if the install had left no program.
  const commands = guideCommands(manager).map((line) =>
    line.replace('SOURCE', `"${source}"`).replace(/^npx /, 'npx --no '),
  );
  // A pipeline sets this variable, and pnpm then freezes its lock file.
  const inPipeline = { CI: 'true' };
  if (manager === 'pnpm' && source.startsWith('git+')) {
    // As the guide says, pnpm stops the first time and prints the entry that allows the build.
    const refusal = await lab.run(parent, commands.join(' && '), inPipeline).catch(String);
    const entry = /"pulsework@[^"]+": true/.exec(refusal)?.[0];
    ok(entry, refusal);
    writeFileSync(join(project, 'pnpm-workspace.yaml'), `allowBuilds:\n  ${entry}\n`);
    await lab.run(project, commands.slice(-2).join(' && '), inPipeline);
  } else {
    await lab.run(parent, commands.join(' && '), inPipeline);
  }
  deepEqual(
    Object.values(LOCK_FILES).filter((file) => existsSync(join(project, file))),
    [LOCK_FILES[manager]],
  );
  return project;
}

export async function checkScripts(lab: NewestLab, manager: Manager, project: string): Promise<void> {
  await lab.run(project, `${manager} run check`);
  await lab.expectOutput(project, `${manager} test`, /pass 3/);
  await lab.run(project, `${manager} run build`);
  ok(existsSync(join(project, 'dist/pulsework.config.js')), 'the build wrote no config');
}

/** The image has no compiler and no native addon, and its command loads the config. */
export async function checkImage(lab: NewestLab, project: string): Promise<void> {
  const { cwd, env, command } = await buildImage(project, lab.newFolder('docker'));

  deepEqual(globSync(['node_modules/typescript', 'node_modules/{,.pnpm/}**/*.node'], { cwd }), []);
  match(await lab.run(cwd, `${command[0]} explain`, { ...env, NODE_ENV: 'development' }), /Billing\.charge/);
}
