// Names a run whose code loops without waiting, which freezes or kills each worker that loads it. No timer fires during
// such a loop, so the loop's own promises and `flow` calls trigger the measurements.
//
// The run is not stopped: a long turn may end, and a heap that is full of garbage looks like an exhausted one.
import { seconds } from '../../core/base/options.js';
import type { Logger } from '../../ports/logger.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { readHeapUse, startCpuMeter } from '../../system/process-usage.js';
import { runOutsidePromiseScopes } from '../../system/determinism/promise-scope.js';
import { unbufferedLogger } from '../../system/unbuffered-logger.js';

const CALLS_PER_CHECK = 100;
const REPORT_AT_CPU_MS = seconds(3);
const REPORT_AT_FREE_HEAP_RATIO = 0.25;
/** Other code may run between two checks, and must not get this run named. */
const MAX_CPU_MS_PER_CHECK = seconds(1);
const MESSAGE =
  'workflow code keeps running without waiting, and may crash this worker; pause the workflow with "pulsework workflows pause", and look for a loop that awaits or races a finished operation';

interface TurnUsage {
  readonly takeCpuMs: () => number;
  cpuMs: number;
  lowestHeapBytes: number;
  reportCount: number;
}

export class TurnMonitor {
  readonly #key: WorkflowKey;
  readonly #logger: Logger | undefined;
  #callCount = 0;
  #usage: TurnUsage | undefined;

  constructor(key: WorkflowKey, logger: Logger | undefined) {
    this.#key = key;
    this.#logger = logger;
  }

  beginTurn(): void {
    this.#callCount = 0;
    this.#usage = undefined;
  }

  countCall(): void {
    this.#callCount += 1;
    if (this.#callCount % CALLS_PER_CHECK !== 0) return;
    try {
      runOutsidePromiseScopes(() => this.#check());
    } catch {
      // An error in a promise hook would end the process.
    }
  }

  #check(): void {
    const logger = this.#logger;
    if (logger === undefined || this.#usage?.reportCount === 2) return;
    const { usedBytes, limitBytes } = readHeapUse();
    const usage = (this.#usage ??= {
      takeCpuMs: startCpuMeter(),
      cpuMs: 0,
      lowestHeapBytes: usedBytes,
      reportCount: 0,
    });
    usage.cpuMs += Math.min(usage.takeCpuMs(), MAX_CPU_MS_PER_CHECK);
    usage.lowestHeapBytes = Math.min(usage.lowestHeapBytes, usedBytes);
    const heapBytes = usedBytes - usage.lowestHeapBytes;
    // On a heap that was nearly full already, an ordinary turn takes much of the rest.
    const freeBytes = Math.max(limitBytes - usage.lowestHeapBytes, limitBytes / 4);
    const level = Math.max(usage.cpuMs / REPORT_AT_CPU_MS, heapBytes / freeBytes / REPORT_AT_FREE_HEAP_RATIO);
    if (level < usage.reportCount + 1 || logger.isEnabled?.('error') === false) return;
    const { name: workflow, id } = this.#key;
    const fields = { workflow, id, cpuMs: Math.round(usage.cpuMs), heapBytes };
    usage.reportCount += 1;
    // The application's logger may buffer its line, so a turn that uses twice as much repeats it on standard error.
    const destination = usage.reportCount === 1 ? logger : unbufferedLogger();
    destination.error(MESSAGE, fields);
  }
}
