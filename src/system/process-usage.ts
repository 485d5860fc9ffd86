// Reads the CPU time and memory of this process. These readings are real even under a virtual clock.
import v8 from 'node:v8';
import { resourceLimits } from 'node:worker_threads';

const MIB = 2 ** 20;
/** When Node sizes the heap itself, the young generation takes less than the rest. */
const DEFAULT_OLD_GENERATION_RATIO = 0.9;

export interface MemoryUse {
  readonly usedBytes: number;
  readonly limitBytes: number;
}

export interface HeapUse extends MemoryUse {
  /** The size of the pages that hold `usedBytes`. V8 applies the limit to this size. */
  readonly pageBytes: number;
}

let oldGenerationLimitBytes: number | undefined;
let containerLimitBytes: number | undefined;

/** The old generation, including its garbage. The process dies when it is full, whatever room the young one has. */
export function readHeapUse(): HeapUse {
  const spaces = v8.getHeapSpaceStatistics().filter((space) => !space.space_name.startsWith('new_'));
  return {
    usedBytes: spaces.reduce((sum, space) => sum + space.space_used_size, 0),
    pageBytes: spaces.reduce((sum, space) => sum + space.space_size, 0),
    limitBytes: readOldGenerationLimit(),
  };
}

export function readOldGenerationLimit(): number {
  return (oldGenerationLimitBytes ??= findOldGenerationLimit());
}

/** V8 reports only the sum of both generations, and the young one can be the larger beside a small explicit limit. */
function findOldGenerationLimit(): number {
  const flags = [process.env['NODE_OPTIONS'], ...process.execArgv].join(' ');
  const flagMib = Number([...flags.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1]);
  const givenMib = flagMib || resourceLimits.maxOldGenerationSizeMb || Infinity;
  return Math.min(givenMib * MIB, v8.getHeapStatistics().heap_size_limit * DEFAULT_OLD_GENERATION_RATIO);
}

/** Includes buffers and threads. The limit is infinite or huge outside a container. */
export function readContainerUse(): MemoryUse {
  containerLimitBytes ??= process.constrainedMemory() || Infinity;
  return { usedBytes: process.memoryUsage.rss(), limitBytes: containerLimitBytes };
}

/** @returns a function that gives the CPU time since its previous call, as far as one thread can have used it */
export function startCpuMeter(): () => number {
  let lastCpu = process.cpuUsage().user;
  let lastUptime = process.uptime();
  return () => {
    const cpu = process.cpuUsage().user;
    const uptime = process.uptime();
    const usedMs = Math.min((cpu - lastCpu) / 1_000, (uptime - lastUptime) * 1_000);
    lastCpu = cpu;
    lastUptime = uptime;
    return usedMs;
  };
}
