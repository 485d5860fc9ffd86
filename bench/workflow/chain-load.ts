// Keeps a number of workflows in flight, and checks each result.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Chain, Engine } from './chain.js';

export interface Load {
  readonly chain: Chain;
  readonly inFlight: number;
  readonly durationMs: number;
  /** How long a caller is idle before each workflow. */
  readonly idleMs?: number;
}

export interface LoadResult {
  /** From start to result, for each workflow. */
  readonly latenciesMs: readonly number[];
  readonly cpuUs: number;
}

export async function runLoad(engine: Engine, { chain, inFlight, durationMs, idleMs }: Load): Promise<LoadResult> {
  const latenciesMs: number[] = [];
  const endMs = performance.now() + durationMs;
  const cpu = process.cpuUsage();
  const caller = async (): Promise<void> => {
    while (performance.now() < endMs) {
      if (idleMs !== undefined) await sleep(idleMs);
      const startMs = performance.now();
      const result = await engine(chain);
      if (result !== chain.steps) throw new Error(`expected ${chain.steps} steps, but ${String(result)} ran`);
      latenciesMs.push(performance.now() - startMs);
    }
  };
  // A worker without callers still reports its CPU time.
  await Promise.all([sleep(durationMs), ...Array.from({ length: inFlight }, caller)]);
  const { user, system } = process.cpuUsage(cpu);
  return { latenciesMs, cpuUs: user + system };
}
