// Builds and runs one `pulsework run` process, which reaches PostgreSQL and the broker through proxies of its own.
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
import type { FaultyProxy } from '../../support/servers/real-pulsar/faulty-proxy.js';
import { otherPackage } from '../other-package.js';
import type { WorkReport } from './workload.js';

/** Runs before Pulsework loads, so that a worker can also start with a clock that is behind. */
const SKEWED_CLOCK = 'data:text/javascript,const now = Date.now; Date.now = () => now() + Number(process.env.SKEW_MS);';
/** A lookup names the broker's own port, so a different service URL would not keep the worker on its proxy. */
const BROKER_DETOUR = `data:text/javascript,${encodeURIComponent(`
  import { Socket } from 'node:net';
  const { connect } = Socket.prototype;
  const brokerPort = new URL(process.env.PULSAR_URL).port;
  Socket.prototype.connect = function (...given) {
    const [target] = given.flat();
    if (String(target.port) === brokerPort) target.port = Number(process.env.BROKER_ROUTE_PORT);
    return Reflect.apply(connect, this, given);
  };`)}`;

/**
 * Returns the Node arguments that run a worker.
 * @param outdir inside this checkout, so that its dependencies are found
 * @param packageFolder a built Pulsework package to test instead of this checkout's sources
 */
export async function buildWorker(outdir: string, packageFolder: string | undefined): Promise<readonly string[]> {
  const config = fileURLToPath(new URL('worker-config.ts', import.meta.url));
  await build({
    entryPoints: { config, ...(packageFolder === undefined && { bin: join(ROOT, 'src/tools/cli/bin.ts') }) },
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
  return ['--import', SKEWED_CLOCK, '--import', BROKER_DETOUR, bin, 'run', '--config', join(outdir, 'config.mjs')];
}

export class Worker {
  readonly name: string;
  readonly proxy: SilentProxy;
  readonly brokerRoute: FaultyProxy;
  /** The highest order number that the worker has reported. */
  readonly newest: Record<WorkReport['kind'], number> = { handler: -1, step: -1 };
  readonly #child: ChildProcess;
  readonly #logFile: string;

  constructor(
    name: string,
    program: readonly string[],
    { proxy, brokerRoute }: Pick<Worker, 'proxy' | 'brokerRoute'>,
    env: NodeJS.ProcessEnv,
    logFolder: string,
  ) {
    this.name = name;
    this.proxy = proxy;
    this.brokerRoute = brokerRoute;
    this.#logFile = join(logFolder, `${name}.log`);
    const log = openSync(this.#logFile, 'w');
    this.#child = spawn(process.execPath, program, {
      cwd: logFolder,
      env: { ...env, DATABASE_URL: proxy.url, BROKER_ROUTE_PORT: String(brokerRoute.port) },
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

  /** Whether the last change of role in its log made it the leader of the outbox. */
  isLeading(): boolean {
    const changes = /now relays the outbox|another process relays|outbox relay failed|leaves the outbox/g;
    return readFileSync(this.#logFile, 'utf8').match(changes)?.at(-1) === 'now relays the outbox';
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
