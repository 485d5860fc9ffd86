// Runs test files with mutants in a copy of the checkout, and ends a run that hangs.
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { join, relative } from 'node:path';
import process from 'node:process';
import { promisify } from 'node:util';
import { minutes } from '../../../src/index.js';
import { ROOT } from '../../support/repository-root.js';
import type { CheckoutCopy } from './checkout-copy.js';
import type { FileEvent } from './file-reporter.js';
import type { TestRun, Tests } from './find-survivors.js';
import type { Mutant } from './mutants.js';
import type { Suite } from './suites.js';

const VITEST = join(ROOT, 'node_modules/vitest/vitest.mjs');
const REPORTER = join(ROOT, 'test/campaign/mutations/file-reporter.ts');
/** With `CI`, a missing snapshot fails. Without the others, the tests of a missing server would be skipped. */
const VARIABLES = { CI: 'true', PULSEWORK_REQUIRE_BROKER: '1', PULSEWORK_REQUIRE_POSTGRES: '1' };

function projectFlags({ projects }: Suite): string[] {
  return projects.map((project) => `--project=${project}`);
}

export class VitestRuns implements Tests {
  readonly #copy: CheckoutCopy;
  readonly #silenceLimitMs: number;
  #vitest: ChildProcess | undefined;

  /** @param silenceLimitMs how long a run without servers may report no result. An endless loop evades Vitest's timeouts. */
  constructor(copy: CheckoutCopy, silenceLimitMs: number = minutes(2)) {
    this.#copy = copy;
    this.#silenceLimitMs = silenceLimitMs;
  }

  async list(suite: Suite): Promise<string[]> {
    const args = [VITEST, 'list', ...suite.paths, ...projectFlags(suite), '--filesOnly', '--json'];
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: this.#copy.folder });
    return (JSON.parse(stdout) as { file: string }[]).map(({ file }) => relative(this.#copy.folder, file));
  }

  async run(suite: Suite, files: readonly string[], mutants: readonly Mutant[]): Promise<TestRun> {
    this.#copy.mutate(mutants);
    const { folder } = this.#copy;
    const flags = [...projectFlags(suite), '--bail=1', `--reporter=${REPORTER}`];
    const vitest = spawn(process.execPath, [VITEST, 'run', ...flags, ...files.map((file) => join(folder, file))], {
      cwd: folder,
      env: { ...process.env, ...VARIABLES },
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
      // A worker in an endless loop outlives Vitest, so `stop` ends the whole process group.
      detached: true,
    });
    this.#vitest = vitest;
    const states = new Map<string, FileEvent['state']>();
    let silence: NodeJS.Timeout | undefined;
    vitest.on('message', ({ file, state }: FileEvent) => {
      if (states.get(file) !== 'failed') states.set(file, state);
      clearTimeout(silence);
      silence = setTimeout(() => this.stop(), suite.needsServer ? minutes(15) : this.#silenceLimitMs);
    });
    const [code] = (await once(vitest, 'exit')) as [number | null];
    clearTimeout(silence);
    this.stop();

    const filesIn = (wanted: FileEvent['state']): string[] => files.filter((file) => states.get(file) === wanted);
    if (code === 0) return { passed: files, failed: [] };
    const failed = filesIn(filesIn('failed').length > 0 ? 'failed' : 'running');
    if (failed.length === 0) throw new Error(`Vitest exited with ${code}, although no test file failed`);
    return { passed: filesIn('passed'), failed };
  }

  stop(): void {
    const pid = this.#vitest?.pid;
    this.#vitest = undefined;
    try {
      if (pid !== undefined) process.kill(-pid, 'SIGKILL');
    } catch {
      // The whole group has already ended.
    }
  }
}
