// Installs the packed package into copies of the projects in ./projects, outside the checkout.
import { execFile } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
const PROJECTS = ['commonjs', 'esm'] as const;
const BUILD_INPUTS = [
  'src',
  'decorators',
  'dashboard-ui',
  'scripts',
  // The sources of llms.txt.
  ...['llms-text', 'sidebar', 'sources'].map((name) => `site/${name}.mjs`),
  ...['docs', 'examples', 'README.md', 'CHANGELOG.md', 'CONTRIBUTING.md', 'SECURITY.md', 'LICENSE'],
  'package.json',
  'tsconfig.json',
  'tsconfig.build.json',
];
export const TIMEOUT_MS = 900_000;

export interface Setup {
  readonly title: string;
  readonly project: (typeof PROJECTS)[number];
  /** Arguments for Node. */
  readonly args: readonly string[];
  readonly output: RegExp;
}

/** Omits the settings of this project's own test run, and keeps tools from contacting their makers. */
export const env = {
  ...Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) => !/^(VITEST|PULSEWORK_|PULSAR_|FORCE_COLOR|npm_config_local_prefix)/.test(name),
    ),
  ),
  NO_COLOR: '1',
  DO_NOT_TRACK: '1',
  DENO_NO_UPDATE_CHECK: '1',
  NEXT_TELEMETRY_DISABLED: '1',
  NEXT_IGNORE_INCORRECT_LOCKFILE: '1',
};

export function run(cwd: string, command: string, ...args: string[]): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile(command, args, { cwd, env, timeout: TIMEOUT_MS }, (error, stdout) => {
      if (error === null) resolve(stdout.trim());
      else reject(new Error(`${error.message}\n${stdout}`));
    });
  });
}

export class ConsumerLab {
  readonly #folder = mkdtempSync(join(tmpdir(), 'pulsework-consumer-'));
  readonly #tarball: string;

  constructor(tarball: string) {
    this.#tarball = tarball;
  }

  /** Installs each project from its lock file, and compiles it in both decorator modes. */
  async prepare(): Promise<void> {
    for (const name of PROJECTS) {
      const project = await this.install(name, 'shared');
      for (const config of ['tsconfig.json', 'tsconfig.standard.json']) {
        await run(project, process.execPath, 'node_modules/typescript/bin/tsc', '-p', config);
      }
    }
  }

  /** @param otherParts further folders of ./projects to copy into it. @returns the folder of the project */
  async install(name: string, ...otherParts: string[]): Promise<string> {
    const project = join(this.#folder, name);
    for (const part of [...otherParts, name]) {
      cpSync(join(ROOT, 'test/consumer/projects', part), project, { recursive: true });
    }
    const flags = ['--strict-peer-deps', '--prefer-offline', '--ignore-scripts', '--no-audit'];
    await run(project, 'npm', 'install', ...flags, this.#tarball);
    return project;
  }

  run({ project, args }: Pick<Setup, 'project' | 'args'>): Promise<string> {
    return run(join(this.#folder, project), process.execPath, ...args);
  }

  write(project: Setup['project'], path: string, text: string): void {
    writeFileSync(join(this.#folder, project, path), text);
  }

  remove(): void {
    rmSync(this.#folder, { recursive: true, force: true });
  }
}

/** Builds a copy, because other checks rebuild the checkout's dist at the same time. */
export async function pack(folder: string): Promise<string> {
  const copy = join(folder, 'package');
  for (const path of BUILD_INPUTS) cpSync(join(ROOT, path), join(copy, path), { recursive: true });
  symlinkSync(join(ROOT, 'node_modules'), join(copy, 'node_modules'));
  return join(copy, (await run(copy, 'npm', 'run', 'tarball')).split('\n').at(-1)!);
}
