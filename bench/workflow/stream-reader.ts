// The reading process of the stream benchmark. Its argument is the schema, and the parent's message is the load.
import pg from 'pg';
import { embedded } from '../../src/embedded.js';
import { Runtime } from '../../src/index.js';
import { postgresWorkflowStore } from '../../src/postgres.js';
import { WorkflowClient } from '../../src/workflow.js';
import { requiredVariable } from '../wire/wire-broker.js';
import { cpuMs, monotonicMs, streaming, type ReaderResult, type StreamLoad } from './stream-workflow.js';

process.on('disconnect', () => process.exit());
const pool = new pg.Pool({ connectionString: requiredVariable('POSTGRES_URL') });
const store = postgresWorkflowStore({ pool, schema: process.argv[2] });
const runtime = await Runtime.start({ transport: embedded(), handlers: [] });
const client = await WorkflowClient.connect({ runtime, store, contracts: [streaming] });

async function read({ ids, chunks }: StreamLoad): Promise<ReaderResult> {
  const delaysMs: number[] = [];
  const cpuBeforeMs = cpuMs();
  await Promise.all(
    ids.map(async (id) => {
      let count = 0;
      for await (const event of client.handle(streaming, id).stream('tokens')) {
        if (event.kind !== 'chunk' || event.value.index !== count++) throw new Error(`${id} is out of order`);
        delaysMs.push(monotonicMs() - event.value.dueMs);
      }
      if (count !== chunks) throw new Error(`${id} has ${count} of ${chunks} chunks`);
    }),
  );
  return { delaysMs, cpuMs: cpuMs() - cpuBeforeMs };
}

process.on('message', (load: StreamLoad) => void read(load).then((result) => process.send?.(result)));
process.send?.('ready');
