// The delay from `step.write` to a reader in another process, while many workflows stream through PostgreSQL.
import { fork, type ChildProcess } from 'node:child_process';
import { embedded } from '../../src/embedded.js';
import { startApplication } from '../../src/operations.js';
import { quantile } from '../harness/statistics.js';
import type { Benchmark, Measurement } from '../harness/variant.js';
import { silentLogger } from '../runtime/runtime-benchmark.js';
import { cpuMs, monotonicMs, streaming, type ReaderResult } from './stream-workflow.js';
import { inPlace, preparePostgres, type WorkflowPlace } from './workflow-places.js';

const WORKFLOWS = Number(process.env['PULSEWORK_BENCH_STREAMS'] ?? 100);
/** At 50 chunks a second, these take 2 s and 10 s. */
const WARM_UP_CHUNKS = 100;
const CHUNKS = 500;

export const streamBenchmark: Benchmark = {
  name: 'workflow/streams',
  prepare: preparePostgres,
  processes: 1,
  rounds: 3,
  variants: [
    {
      name: `${WORKFLOWS} workflows, 50 chunks/s each, PostgreSQL`,
      warmUpRounds: 0,
      measure: () => inPlace('PostgreSQL', measure),
    },
  ],
};

async function measure({ store, location = '' }: WorkflowPlace): Promise<Measurement> {
  const config = { logger: silentLogger, workflows: { store, definitions: [streaming] } };
  const { runtime, workflows } = await startApplication(config, embedded());
  const reader = fork(new URL('./stream-reader.js', import.meta.url), [location]);
  const run = async (prefix: string, chunks: number): Promise<ReaderResult> => {
    const ids = Array.from({ length: WORKFLOWS }, (_, index) => `${prefix}-${index}`);
    reader.send({ ids, chunks });
    const starts = ids.map(async (id) => workflows?.start(streaming, { id, input: chunks }));
    const [result] = await Promise.all([nextMessage(reader), ...starts]);
    return result as ReaderResult;
  };
  try {
    await nextMessage(reader);
    await run('warm-up', WARM_UP_CHUNKS);
    const startedMs = monotonicMs();
    const cpuBeforeMs = cpuMs();
    const { delaysMs, cpuMs: readerCpuMs } = await run('measured', CHUNKS);
    const tookMs = monotonicMs() - startedMs;
    return {
      'p50 ms': quantile(delaysMs, 0.5),
      'p95 ms': quantile(delaysMs, 0.95),
      'p99 ms': quantile(delaysMs, 0.99),
      'worker CPU %': (100 * (cpuMs() - cpuBeforeMs)) / tookMs,
      'reader CPU %': (100 * readerCpuMs) / tookMs,
    };
  } finally {
    reader.kill();
    await runtime.drain();
  }
}

function nextMessage(child: ChildProcess): Promise<unknown> {
  return new Promise((resolve, reject) => {
    child.once('message', resolve);
    child.once('exit', (code) => reject(new Error(`the reader exited with ${code}`)));
  });
}
