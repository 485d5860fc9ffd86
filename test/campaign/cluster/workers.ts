// Builds the worker program, runs three copies of it and collects their health samples.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { ROOT } from '../../support/repository-root.js';
import { bundledProgram } from '../../support/process/bundled-program.js';
import { otherPackage } from '../other-package.js';
import type { HealthSample } from './evidence.js';
import { NAMESPACES } from './workload.js';

export const WORKERS = 3;
const SOURCE = fileURLToPath(new URL('worker.ts', import.meta.url));

/**
 * Returns the Node arguments that run a worker.
 * @param packageFolder a built or installed Pulsework package to test instead of this checkout's sources.
 */
export async function buildWorker(packageFolder?: string): Promise<readonly string[]> {
  // Source maps would make the many errors during an outage expensive.
  if (packageFolder === undefined) {
    return (await bundledProgram(SOURCE)).filter((arg) => arg !== '--enable-source-maps');
  }
  const outfile = join(ROOT, 'node_modules', '.cache', 'pulsework-programs', `cluster-worker-${process.pid}.mjs`);
  await build({
    entryPoints: [SOURCE],
    outfile,
    bundle: true,
    platform: 'node',
    format: 'esm',
    packages: 'external',
    plugins: [otherPackage(packageFolder)],
  });
  return [outfile];
}

export class Workers {
  readonly samples: HealthSample[] = [];
  /** Partitions that a worker's log told the operator to unload. */
  readonly unloadAdvised = new Set<string>();
  readonly #latest = new Map<string, HealthSample>();
  readonly #children: readonly ChildProcess[];

  constructor(program: readonly string[], serviceUrl: string, postgresUrl: string, logFolder: string) {
    this.#children = Array.from({ length: WORKERS }, (_, worker) => {
      const log = openSync(join(logFolder, `worker-${worker}.log`), 'w');
      const child = spawn(process.execPath, [...program, String(worker), serviceUrl, postgresUrl], {
        // Ctrl-C is for the campaign. Its exit closes the workers' standard input.
        detached: true,
        stdio: ['pipe', 'pipe', log],
      });
      closeSync(log);
      createInterface({ input: child.stdout! }).on('line', (line) => {
        const sample = JSON.parse(line) as HealthSample;
        this.samples.push(sample);
        if (sample.unloadAdvised !== undefined) this.unloadAdvised.add(sample.unloadAdvised);
        this.#latest.set(`${worker} ${sample.namespace}`, sample);
      });
      return child;
    });
  }

  /** Whether every runtime's latest sample is healthy and was taken after the given time. */
  healthySince(sinceMs: number): boolean {
    const crashed = this.#children.findIndex(hasExited);
    if (crashed >= 0) throw new Error(`worker ${crashed} crashed; see its log`);
    const healthy = [...this.#latest.values()].filter(
      ({ atMs, ready, degraded }) => atMs > sinceMs && ready && !degraded,
    );
    return healthy.length === WORKERS * NAMESPACES.length;
  }

  /** Shuts the workers down gracefully, and returns a violation for each that does not exit with code 0. */
  async stop(): Promise<readonly string[]> {
    const running = this.#children.filter((child) => !hasExited(child));
    for (const child of running) child.stdin!.end();
    await Promise.all(running.map((child) => once(child, 'exit')));
    return this.#children.flatMap(({ exitCode, signalCode }, worker) =>
      exitCode === 0 ? [] : `worker ${worker} exited with ${String(signalCode ?? exitCode)}`,
    );
  }
}

function hasExited({ exitCode, signalCode }: ChildProcess): boolean {
  return exitCode !== null || signalCode !== null;
}
