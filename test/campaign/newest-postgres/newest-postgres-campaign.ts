// `newest-postgres`: runs the tests that need PostgreSQL on its newest release, which conda-forge has before Debian.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { minutes } from '../../../src/index.js';
import { ROOT } from '../../support/repository-root.js';
import type { Campaign } from '../campaign.js';

const run = promisify(execFile);
/** The parts of a test file's path that select it. */
const FILTERS_BY_CHOICE: Readonly<Record<string, readonly string[]>> = {
  stores: ['test/stores/', 'test/workflow/store/'],
  all: ['.postgres.test', '.stores.test'],
};

class NewestPostgresCampaign implements Campaign {
  readonly name = 'newest-postgres';
  readonly says = 'the integration tests of the stores pass on the newest PostgreSQL';
  readonly defaultRuns = 1;
  readonly runLimitMs = minutes(60);
  readonly choices = { tests: Object.keys(FILTERS_BY_CHOICE) };
  #folder: string | undefined;
  #bin = '';
  #version = '';

  async setUp(): Promise<string | undefined> {
    this.#folder = mkdtempSync(join(tmpdir(), 'pulsework-newest-postgres-'));
    // The server runs as another user if this process is root.
    chmodSync(this.#folder, 0o755);
    const prefix = join(this.#folder, 'postgresql');
    this.#bin = join(prefix, 'bin');
    try {
      await run('micromamba', ['create', '-y', '-q', '-p', prefix, '-c', 'conda-forge', 'postgresql']);
    } catch (error) {
      return `micromamba could not install PostgreSQL: ${String(error)}`;
    }
    this.#version = (await run(join(this.#bin, 'postgres'), ['--version'])).stdout.trim();
    return undefined;
  }

  async run(
    _seed: number,
    _minutes: number,
    { tests = 'stores' }: Readonly<Record<string, string>>,
  ): Promise<string[]> {
    const env = { ...process.env, POSTGRES_URL: '', POSTGRES_BIN: this.#bin, PULSEWORK_REQUIRE_POSTGRES: '1' };
    const args = ['run', 'test:integration', '--', ...FILTERS_BY_CHOICE[tests]!];
    const child = spawn('npm', args, { cwd: ROOT, env, stdio: 'inherit' });
    await once(child, 'close');
    return child.exitCode === 0 ? [] : ['the test run failed; its output is above'];
  }

  summary(): string {
    return this.#version;
  }

  async tearDown(): Promise<void> {
    if (this.#folder !== undefined) rmSync(this.#folder, { recursive: true, force: true });
  }
}

export const newestPostgresCampaign: Campaign = new NewestPostgresCampaign();
