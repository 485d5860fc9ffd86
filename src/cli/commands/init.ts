// `pulsework init`: creates a small project. It extends package.json and overwrites no other file.
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve, sep } from 'node:path';
import type { Command } from 'commander';
import type { Cli } from '../cli.js';
import { CliError } from '../exit-codes.js';
import { readManifest } from '../manifest.js';
import { DEPENDENCIES, DEV_DEPENDENCIES, SCRIPTS, SETTINGS_FILES, SOURCE_FILES } from '../project-template.js';

export function addInitCommand(program: Command, cli: Cli): void {
  cli
    .command(program, 'init', {
      description: 'Create a project with a handler, a test and sample messages.',
      examples: ['pulsework init', 'pulsework init my-worker'],
      config: false,
      connects: false,
    })
    .argument('[folder]', 'where to create the project', '.')
    .action((given: string) => {
      const folder = resolve(cli.host.cwd, given);
      const exists = (file: string): boolean => existsSync(join(folder, file));
      const taken = Object.keys(SOURCE_FILES).filter(exists);
      if (taken.length > 0) throw new CliError(`init would overwrite ${taken.join(', ')}; choose another folder`);
      const contents = new Map(
        Object.entries({ ...SOURCE_FILES, ...SETTINGS_FILES }).filter(([file]) => !exists(file)),
      );
      contents.set('package.json', `${JSON.stringify(manifestFor(folder, cli.host.program), undefined, 2)}\n`);
      mkdirSync(join(folder, 'src'), { recursive: true });
      for (const [file, text] of contents) writeFileSync(join(folder, file), text);
      const files = [...contents.keys()];
      const steps = [...(folder === cli.host.cwd ? [] : [`cd ${given}`]), 'npm install', 'npx pulsework dev'];
      cli.report({ folder, files }, () =>
        cli.out.text(
          `Wrote ${files.join(', ')}\n\nNext:\n  ${steps.join('\n  ')}\n\nThen, in a second terminal:\n  npx pulsework publish orders orders.ndjson`,
        ),
      );
    });
}

function manifestFor(folder: string, program: string): object {
  const existing = readManifest(folder);
  const { dependencies, devDependencies, scripts = {} } = existing;
  const missing = (wanted: object): object =>
    Object.fromEntries(Object.entries(wanted).filter(([name]) => !(name in { ...dependencies, ...devDependencies })));
  // "npm install" in an empty folder writes only dependencies. Any other project keeps its module system.
  const isNew = Object.keys(existing).every((key) => /dependencies$/i.test(key));
  const name =
    basename(folder)
      .toLowerCase()
      .match(/[a-z0-9]+/g)
      ?.join('-') ?? 'worker';
  const ownScripts = Object.entries(scripts).filter(([, script]) => !script.includes('no test specified'));
  return {
    ...(isNew && { name, version: '0.1.0', private: true, type: 'module' }),
    ...existing,
    scripts: { ...SCRIPTS, ...Object.fromEntries(ownScripts) },
    dependencies: { ...dependencies, ...missing({ pulsework: ownSource(program), ...DEPENDENCIES }) },
    devDependencies: { ...devDependencies, ...missing(DEV_DEPENDENCIES) },
  };
}

/** Where this copy of Pulsework was installed from. A version range could resolve to another package of that name. */
function ownSource(program: string): string {
  const at = program.indexOf(`${sep}node_modules${sep}`);
  const installer = program.slice(0, at);
  const { dependencies, devDependencies } = at < 0 ? {} : readManifest(installer);
  const source = { ...devDependencies, ...dependencies }['pulsework'];
  if (source !== undefined) return source.replace(/(?<=^file:).*/, (path) => resolve(installer, path));
  const build = resolve(program, '../../..');
  return `file:${basename(build) === 'dist' ? dirname(build) : build}`;
}
