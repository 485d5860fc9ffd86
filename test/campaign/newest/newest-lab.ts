// A folder outside the checkout, with a user's shell in which `npm` is the newest npm.
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { readManifest } from '../../../src/tools/cli/manifest.js';
import { repositoryFiles } from '../../architecture/source-files.js';
import { TIMEOUT_MS, env, pack } from '../../consumer/consumer-lab.js';
import { ROOT } from '../../support/repository-root.js';

/** `npm run` exports the checkout's settings, which a user's shell does not have. */
const CHECKOUT_VARIABLE_PATTERN =
  /^(npm_(?!config_)|npm_config_(ignore_scripts|omit_lockfile_registry_resolved|user_agent)$|INIT_CWD$|DATABASE_URL$|OTEL_)/;

export class NewestLab {
  readonly folder = mkdtempSync(join(tmpdir(), 'pulsework-newest-'));
  readonly env: NodeJS.ProcessEnv;
  /** The package under test. The first case that needs it builds it. */
  tarball: string | undefined;
  /** The installed versions, for the report. */
  readonly versions = new Map<string, string | undefined>();
  #repository: string | undefined;

  constructor(tarball: string | undefined) {
    this.tarball = tarball;
    const systemPath = (process.env['PATH'] ?? '').split(delimiter).filter((path) => !path.startsWith(ROOT));
    this.env = {
      ...Object.fromEntries(Object.entries(env).filter(([name]) => !CHECKOUT_VARIABLE_PATTERN.test(name))),
      PATH: [
        join(this.folder, 'npm/node_modules/.bin'),
        join(this.folder, 'bin'),
        dirname(process.execPath),
        ...systemPath,
      ].join(delimiter),
      npm_config_audit: 'false',
      npm_config_fund: 'false',
      pnpm_config_store_dir: join(this.folder, 'pnpm-store'),
    };
  }

  async installNewestNpm(): Promise<void> {
    await this.run(this.folder, 'npm install --prefix npm --engine-strict --ignore-scripts npm@latest');
    this.versions.set('npm', await this.run(this.folder, 'npm --version'));
  }

  /** Gives the shell the checkout's pnpm. */
  linkPnpm(): void {
    mkdirSync(join(this.folder, 'bin'));
    symlinkSync(join(ROOT, 'node_modules/.bin/pnpm'), join(this.folder, 'bin/pnpm'));
  }

  /** @returns the standard output of the shell command */
  run(cwd: string, command: string, variables: NodeJS.ProcessEnv = {}): Promise<string> {
    const options = { cwd, env: { ...this.env, ...variables }, timeout: TIMEOUT_MS };
    return new Promise((resolve, reject) => {
      execFile('sh', ['-c', command], options, (error, stdout) => {
        if (error === null) resolve(stdout.trim());
        else reject(new Error(`${error.message}\n${stdout}`));
      });
    });
  }

  /** Fails unless the command prints the text. */
  async expectOutput(cwd: string, command: string, text: RegExp, variables?: NodeJS.ProcessEnv): Promise<void> {
    const output = await this.run(cwd, command, variables);
    if (!text.test(output)) throw new Error(`"${command}" did not print ${String(text)}:\n${output}`);
  }

  /** Install scripts stay off, because those of the addons download binaries from outside the registry. */
  async installNewest(project: string, names: readonly string[]): Promise<void> {
    const packages = names.map((name) => `${name}@latest`).join(' ');
    await this.run(project, `npm install --ignore-scripts --strict-peer-deps ${packages}`);
    for (const name of names) this.versions.set(name, readManifest(join(project, 'node_modules', name)).version);
  }

  async packed(): Promise<string> {
    return (this.tarball ??= await pack(this.folder));
  }

  /** A git repository whose only commit is the working tree. */
  async repository(): Promise<string> {
    if (this.#repository !== undefined) return this.#repository;
    const folder = this.newFolder('repository');
    for (const file of repositoryFiles) cpSync(join(ROOT, file), join(folder, file));
    const commit = 'git -c user.name=test -c user.email=test@example.com commit -q --no-gpg-sign -m "Working tree"';
    await this.run(folder, `git init -q && git add . && ${commit}`);
    return (this.#repository = folder);
  }

  newFolder(name: string): string {
    return mkdtempSync(join(this.folder, `${name}-`));
  }

  /** @param parts folders of test/consumer/projects/newest */
  addFiles(project: string, ...parts: string[]): void {
    for (const part of parts) cpSync(join(ROOT, 'test/consumer/projects/newest', part), project, { recursive: true });
  }

  remove(): void {
    rmSync(this.folder, { recursive: true, force: true });
  }
}
