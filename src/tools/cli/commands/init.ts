// `pulsework init`: creates a project. It extends package.json and overwrites no other file.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve, sep } from 'node:path';
import { Option, type Command } from 'commander';
import { decodeText } from '../../../system/text-file.js';
import type { Cli } from '../cli.js';
import { CliError } from '../exit-codes.js';
import { readManifest, type Manifest } from '../manifest.js';
import { PNPM_SETTINGS_FILE, findPackageManager, findPnpmWorkspace, type PackageManager } from '../package-managers.js';
import { DEFAULT_TEMPLATE } from '../templates/default.js';
import { MINIMAL_TEMPLATE } from '../templates/minimal.js';
import { withCompatibleOpenTelemetry } from '../templates/opentelemetry-versions.js';
import { ENGINES, PNPM_SETTINGS, type Template } from '../templates/template.js';

const TEMPLATES = { default: DEFAULT_TEMPLATE, minimal: MINIMAL_TEMPLATE };
const GIT_SOURCE_PATTERN = /^(git[+:@]|github:|gitlab:|bitbucket:)/;
const ESBUILD_DECISION_PATTERN = /^[^#\n]*(?<![\w/-])esbuild['"]?: *(true|false)\b/m;

interface InitFlags {
  readonly template: keyof typeof TEMPLATES;
  readonly install?: boolean;
}

interface Project {
  readonly folder: string;
  readonly manager: PackageManager;
  /** npm installs Pulsework from git. */
  readonly needsAllowGit: boolean;
  /** The folder of the settings that pnpm already has for the project. */
  readonly pnpmWorkspace: string | undefined;
}

export function addInitCommand(program: Command, cli: Cli): void {
  cli
    .addCommand(program, 'init', {
      description: 'Create a project with a handler, a workflow, a test and deployment files.',
      examples: ['pulsework init my-worker --install', 'pulsework init --template minimal'],
      hasConfigOption: false,
      connectsToBroker: false,
    })
    .argument('[folder]', 'where to create the project', '.')
    .addOption(
      new Option('--template <name>', '"minimal" has one function handler and a test')
        .choices(Object.keys(TEMPLATES))
        .default('default'),
    )
    .option('--install', "also install the packages, with the project's package manager")
    .action((folder: string, flags: InitFlags) => scaffoldProject(cli, folder, flags));
}

async function scaffoldProject(cli: Cli, given: string, flags: InitFlags): Promise<void> {
  const template = TEMPLATES[flags.template];
  const folder = resolve(cli.host.cwd, given);
  const exists = (file: string): boolean => existsSync(join(folder, file));
  const conflicts = Object.keys(template.sourceFiles).filter(exists);
  if (conflicts.length > 0) throw new CliError(`init would overwrite ${conflicts.join(', ')}; choose another folder`);
  const manager = findPackageManager(folder, cli.host.env['npm_config_user_agent']);
  const manifest = buildPackageJson(folder, cli.host.programPath, template, manager);
  const source = { ...manifest.devDependencies, ...manifest.dependencies }['pulsework'] ?? '';
  const needsAllowGit = manager.name === 'npm' && GIT_SOURCE_PATTERN.test(source);
  const pnpmWorkspace = manager.name === 'pnpm' ? findPnpmWorkspace(folder) : undefined;
  const wanted = projectFiles(template, { folder, manager, needsAllowGit, pnpmWorkspace });
  const files = [...writeMissingFiles(folder, wanted), 'package.json'];
  if (files.includes('Dockerfile')) files.push(...copyPulseworkTarball(cli, folder, manifest.dependencies));
  writeFileSync(join(folder, 'package.json'), `${JSON.stringify(manifest, undefined, 2)}\n`);
  if (template === DEFAULT_TEMPLATE) warnOfMissingSettings(cli, folder);
  if (needsAllowGit) warnUnlessGitIsAllowed(cli, folder);
  const install = installCommand(manager, pnpmWorkspace);
  if (flags.install === true) await installDependencies(cli, folder, install);
  const steps = [
    ...(folder === cli.host.cwd ? [] : [`cd ${given}`]),
    ...(flags.install === true ? [] : [install]),
    `${manager.exec} pulsework dev`,
  ];
  cli.printResult({ folder, files }, () =>
    cli.out.printMultiline(
      `Wrote ${files.join(', ')}\n\nNext:\n  ${steps.join('\n  ')}\n\nThen, in a second terminal:\n  ${manager.exec} pulsework publish orders orders.ndjson`,
    ),
  );
}

/** By path, without package.json. */
function projectFiles(
  template: Template,
  { folder, manager, needsAllowGit, pnpmWorkspace }: Project,
): Record<string, string> {
  const wanted: Record<string, string> = { ...template.sourceFiles, ...template.settingsFiles(manager) };
  // npm 12 rejects a git dependency without this setting, even in "npm ci". On npm 11, the setting rejects indirect git
  // dependencies, which a project with other packages may have.
  if (needsAllowGit && !hasOtherPackages(folder)) wanted['.npmrc'] = 'allow-git=root\n';
  if (manager.name === 'pnpm' && pnpmWorkspace === undefined) wanted[PNPM_SETTINGS_FILE] = PNPM_SETTINGS;
  // The workspace's lock file is outside the folder that a Docker build sees.
  if (pnpmWorkspace !== undefined && pnpmWorkspace !== folder) delete wanted['Dockerfile'];
  return wanted;
}

/** @returns the paths that it wrote */
function writeMissingFiles(folder: string, textByPath: Readonly<Record<string, string>>): string[] {
  const missing = Object.entries(textByPath).filter(([file]) => !existsSync(join(folder, file)));
  for (const [file, text] of missing) {
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    writeFileSync(join(folder, file), text);
  }
  return missing.map(([file]) => file);
}

/** With `--allow-build`, pnpm itself adds esbuild to `allowBuilds` in settings that the project already had. */
function installCommand(manager: PackageManager, pnpmWorkspace: string | undefined): string {
  if (pnpmWorkspace === undefined) return manager.install;
  const isDecided = ESBUILD_DECISION_PATTERN.test(readSettings(join(pnpmWorkspace, PNPM_SETTINGS_FILE)));
  return isDecided ? manager.install : `${manager.install} --allow-build=esbuild`;
}

/** The project's own settings files are kept, and may lack what the new code needs. */
function warnOfMissingSettings({ out }: Cli, folder: string): void {
  if (!existsSync(join(folder, 'Dockerfile'))) {
    out.printToStderr('warning: init wrote no Dockerfile; it has one only for npm, and for pnpm outside a workspace');
  }
  if (!readSettings(join(folder, 'tsconfig.json')).includes('experimentalDecorators')) {
    out.printToStderr('warning: Inversify needs "experimentalDecorators": true in tsconfig.json');
  }
  if (!readSettings(join(folder, '.oxlintrc.json')).includes('pulsework/eslint')) {
    out.printToStderr('warning: to check workflow code, add the rules of "pulsework/eslint" to .oxlintrc.json');
  }
}

/** The file belongs to another tool, which may accept bytes that are not valid text. */
function readSettings(path: string): string {
  const bytes = readFileSync(path);
  return decodeText(bytes) ?? bytes.toString('latin1');
}

function hasOtherPackages(folder: string): boolean {
  const { dependencies, devDependencies } = readManifest(folder);
  return Object.keys({ ...dependencies, ...devDependencies }).some((name) => name !== 'pulsework');
}

function warnUnlessGitIsAllowed({ out }: Cli, folder: string): void {
  const path = join(folder, '.npmrc');
  if (!existsSync(path) || !readSettings(path).includes('allow-git')) {
    out.printToStderr('warning: to install Pulsework from git, npm 12 needs "allow-git=root" in .npmrc');
  }
}

async function installDependencies({ host }: Cli, folder: string, command: string): Promise<void> {
  // A package manager is a script on Windows, so it needs a shell.
  const child = spawn(command, { cwd: folder, env: host.env, shell: true, stdio: ['ignore', 'pipe', 'pipe'] });
  // Standard output is for the result.
  for (const stream of [child.stdout, child.stderr]) stream.pipe(host.stderr, { end: false });
  await once(child, 'close');
  if (child.exitCode !== 0) {
    throw new CliError(`the project is written, but "${command}" failed; repeat it in ${folder}`);
  }
}

/** A Docker build sees only the project folder, so a packed Pulsework is copied there. @returns the new files. */
function copyPulseworkTarball({ out }: Cli, folder: string, dependencies: Record<string, string>): string[] {
  const source = dependencies['pulsework'] ?? '';
  const warnUnreachable = (location: string): void =>
    out.printToStderr(
      `warning: a Docker build cannot reach ${location}; install a tarball from this project's folder, which "npm run tarball" creates in a clone`,
    );
  if (source.startsWith('git+file:')) warnUnreachable(source);
  if (!source.startsWith('file:')) return [];
  const path = resolve(folder, source.slice('file:'.length));
  const name = basename(path);
  const isPresent = dirname(path) === folder;
  if (!name.endsWith('.tgz') || !existsSync(path) || (!isPresent && existsSync(join(folder, name)))) {
    warnUnreachable(path);
    return [];
  }
  dependencies['pulsework'] = `file:${name}`;
  if (isPresent) return [];
  copyFileSync(path, join(folder, name));
  return [name];
}

function buildPackageJson(
  folder: string,
  program: string,
  template: Template,
  manager: PackageManager,
): Manifest & { dependencies: Record<string, string> } {
  const existing = readManifest(folder);
  const { dependencies, devDependencies, scripts = {} } = existing;
  const missing = (wanted: Template['dependencies']): Template['dependencies'] =>
    Object.fromEntries(Object.entries(wanted).filter(([name]) => !(name in { ...dependencies, ...devDependencies })));
  // "npm install" in an empty folder writes only dependencies. Any other project keeps its module system.
  const isNew = Object.keys(existing).every((key) => /dependencies$/i.test(key));
  const name =
    basename(folder)
      .toLowerCase()
      .match(/[a-z0-9]+/g)
      ?.join('-') ?? 'worker';
  const api = '@opentelemetry/api';
  const wanted = withCompatibleOpenTelemetry(template.dependencies, {
    // Another package may have installed it.
    apiVersion: readManifest(join(folder, 'node_modules', api)).version ?? { ...devDependencies, ...dependencies }[api],
    hasOtherPackages: hasOtherPackages(folder),
  });
  const ownScripts = Object.entries(scripts).filter(([, script]) => !script.includes('no test specified'));
  return {
    ...(isNew && { name, version: '0.1.0', private: true, type: 'module' }),
    ...existing,
    engines: { ...ENGINES, ...existing.engines },
    scripts: { ...template.scripts(manager), ...Object.fromEntries(ownScripts) },
    dependencies: {
      ...dependencies,
      ...missing({ pulsework: pulseworkDependencySpecifier(program), ...wanted }),
    },
    devDependencies: { ...devDependencies, ...missing(template.devDependencies) },
  };
}

/** Where this copy of Pulsework was installed from. A version range could resolve to another package of that name. */
function pulseworkDependencySpecifier(program: string): string {
  const at = program.indexOf(`${sep}node_modules${sep}`);
  const installer = program.slice(0, at);
  const { dependencies, devDependencies } = at < 0 ? {} : readManifest(installer);
  const source = { ...devDependencies, ...dependencies }['pulsework'];
  if (source !== undefined) return source.replace(/(?<=^file:).*/, (path) => resolve(installer, path));
  // The program is `dist/src/cli/bin.js` or `src/tools/cli/bin.ts`.
  return `file:${resolve(program, '../../../..')}`;
}
