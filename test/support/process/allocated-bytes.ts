// Counts the heap bytes that an operation allocates. Unlike time, the count is the same on a busy machine.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { GCProfiler, getHeapStatistics } from 'node:v8';
import { build } from 'esbuild';
import { ROOT } from '../repository-root.js';

/** The optimizing compilers remove some allocations, and finish at unpredictable times on other threads. */
const REPEATABLE_V8 = ['--no-opt', '--no-maglev', '--no-flush-bytecode', '--single-threaded'];

/**
 * Runs a program that prints a result of `bytesAllocatedBy`. The program must use a clock that stands still.
 * @param program path from the root of the repository.
 */
export async function measureInChild(program: string, args: readonly string[]): Promise<number> {
  // Not `bundledProgram`, which keeps the name of each closure at the cost of more allocations.
  const { outputFiles } = await build({
    absWorkingDir: ROOT,
    entryPoints: [program],
    bundle: true,
    platform: 'node',
    format: 'esm',
    target: 'es2022',
    packages: 'external',
    write: false,
  });
  const run = promisify(execFile)(process.execPath, [...REPEATABLE_V8, '--input-type=module', '-', ...args], {
    cwd: ROOT,
  });
  run.child.stdin?.end(outputFiles[0]?.text);
  return Number.parseFloat((await run).stdout);
}

/** Includes objects that have been collected. The contents of buffers are outside the heap, and do not count. */
export async function bytesAllocatedBy(work: () => Promise<unknown>): Promise<number> {
  const profiler = new GCProfiler();
  profiler.start();
  const before = getHeapStatistics().used_heap_size;
  await work();
  let bytes = getHeapStatistics().used_heap_size - before;
  for (const { beforeGC, afterGC } of profiler.stop().statistics) {
    bytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
  }
  return bytes;
}
