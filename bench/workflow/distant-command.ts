// Times an operator's command, and counts its statements, on a database that is 1 ms away.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import pg from 'pg';
import { embedded } from '../../src/embedded.js';
import { Runtime } from '../../src/index.js';
import { WorkflowOperations } from '../../src/tools/operations/workflows/workflow-operations.js';
import { postgresWorkflowStore } from '../../src/postgres.js';
import { WorkflowClient, type WorkflowClientOptions } from '../../src/workflow.js';
import { Stopwatch } from '../harness/stopwatch.js';
import type { Measurement } from '../harness/variant.js';
import { silentLogger } from '../runtime/runtime-benchmark.js';
import { requiredVariable } from '../wire/wire-broker.js';

const DATABASE_DELAY_MS = 1;

/** @returns the number of runs that it has covered */
export type Command = (operations: WorkflowOperations) => Promise<number>;

interface StoredRuns {
  readonly schema: string;
  readonly workflow: WorkflowClientOptions['contracts'][number];
  readonly runCount: number;
}

export async function measureFromAfar(
  { schema, workflow, runCount }: StoredRuns,
  command: Command,
): Promise<Measurement> {
  const link = fork(new URL('distant-database.js', import.meta.url), [
    requiredVariable('POSTGRES_URL'),
    `${DATABASE_DELAY_MS}`,
  ]);
  const [connectionString] = (await once(link, 'message')) as [string];
  const pool = new pg.Pool({ connectionString });
  let statementCount = 0;
  pool.on('acquire', () => (statementCount += 1));
  const runtime = await Runtime.start({ transport: embedded(), handlers: [], logger: silentLogger });
  try {
    await WorkflowClient.connect({ runtime, store: postgresWorkflowStore({ pool, schema }), contracts: [workflow] });
    statementCount = 0;
    const stopwatch = new Stopwatch();
    const coveredCount = await command(new WorkflowOperations(runtime));
    if (coveredCount !== runCount) throw new Error(`the command covered ${coveredCount} of ${runCount} runs`);
    return { ...stopwatch.perMessage(runCount), 'statements/100 runs': (100 * statementCount) / runCount };
  } finally {
    await runtime.drain();
    await pool.end();
    link.disconnect();
  }
}
