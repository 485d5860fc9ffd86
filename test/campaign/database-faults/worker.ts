// Builds and runs one `pulsework run` process, which reaches PostgreSQL through a proxy of its own.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { ROOT } from '../../support/repository-root.js';
import type { SilentProxy } from '../../support/servers/postgres/silent-proxy.js';
import { otherPackage } from '../other-package.js';
import type { WorkReport } from './workload.js';

/** Runs before Pulsework loads, so that a worker can also start with a clock that is behind. */
const SKEWED_CLOCK = 'data:text/javascript,const now = Date.now; Date.now = () => now() + Number(process.env.SKEW_MS);';

/**
 * Returns the Node arguments that run a worker.
 * @param outdir inside this checkout, so that its dependencies are found
 * @param packageFolder a built Pulsework package to test instead of this checkout's sources
 */
export async function buildWorker(outdir: string, packageFolder: string | undefined): Promise<readonly string[]> {
  const config = fileURLToPath(new URL('worker-config.ts', import.meta.url));
  await build({
    entryPoints: { config, ...(packageFolder === undefined && { bin: join(ROOT, 'src/cli/bin.ts') }) },
    outdir,
    outExtension: { '.js': '.mjs' },
    bundle: true,
    splitting: true,
    platform: 'node',
    format: 'esm',
    packages: 'external',
    plugins: packageFolder === undefined ? [] : [otherPackage(packageFolder)],
  });
  const bin = packageFolder === undefined ? join(outdir, 'bin.mjs') : resolve(packageFolder, 'dist/src/cli/bin.js');
  return ['--import', SKEWED_CLOCK, bin, 'run', '--config', join(outdir, 'config.mjs')];
}

export class Worker {
  readonly name: string;
  readonly proxy: SilentProxy;
  /** The highest order number that the worker has reported. */
  readonly newest: Record<WorkReport['kind'], number> = { handler: -1, step: -1 };
  readonly #child: ChildProcess;
  readonly #logFile: string;

  constructor(name: string, program: readonly string[], proxy: SilentProxy, env: NodeJS.ProcessEnv, logFolder: string) {
    this.name = name;
    this.proxy = proxy;
    this.#logFile = join(logFolder, `${name}.log`);
    const log = openSync(this.#logFile, 'w');
    this.#child = spawn(process.execPath, program, {
      cwd: logFolder,
      env: { ...env, DATABASE_URL: proxy.url },
      stdio: ['pipe', log, log, 'pipe'],
    });
    closeSync(log);
    this.#child.stdin!.on('error', () => undefined);
    createInterface({ input: this.#child.stdio[3] as Readable }).on('line', (line) => {
      const { kind, n } = JSON.parse(line) as WorkReport;
      this.newest[kind] = Math.max(this.newest[kind], n);
    });
  }

  /** The exit code or signal, or null while the process exists. */
  get exitStatus(): number | string | null {
    return this.#child.signalCode ?? this.#child.exitCode;
  }

  hasLogged(text: string): boolean {
    return readFileSync(this.#logFile, 'utf8').includes(text);
  }

  skew(skewMs: number): void {
    this.#child.stdin!.write(`${skewMs}\n`);
  }

  signal(name: NodeJS.Signals): void {
    this.#child.kill(name);
  }

  async stop(signal: NodeJS.Signals): Promise<number | string | null> {
    if (this.#child.kill(signal)) await once(this.#child, 'exit');
    return this.exitStatus;
  }
}
