// The AI agent example as a worker process on Pulsar and PostgreSQL: agent-worker.ts NAME RELEASE [WORD TO HANG AT].
// It writes a line for each call that it makes. Its model words a reply differently from that of any other worker.
import { setTimeout } from 'node:timers/promises';
import pg from 'pg';
import { consoleLogger } from 'pulsework';
import { startApplication } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { wireFromEnv } from 'pulsework/wire';
import { defineWorkflow } from 'pulsework/workflow';
import { support, supportAgent } from '../../../examples/21-ai-agent/agent.js';
import { serveChats } from '../../../examples/21-ai-agent/api.js';
import { scriptedModel } from '../../../examples/21-ai-agent/scripted-model.js';

const [name, release, hangsAt] = process.argv.slice(2);
const model = scriptedModel(async (word) => {
  await (word.trim() === hangsAt ? new Promise(() => undefined) : setTimeout(20));
  return word === 'The ' ? `${name}: The ` : word;
});
const { doStream } = model;
model.doStream = (options) => (console.log(`call model with ${options.prompt.length} messages`), doStream(options));

const first = supportAgent({
  model,
  findOrder: async () => (console.log('call findOrder'), { cents: 4200 }),
  askForApproval: async (_refund, token) => console.log(`call askForApproval\ntoken ${token}`),
  refund: async () => console.log('call refund'),
});
const second = defineWorkflow({ ...support, version: 2, run: async (flow) => flow.write('tokens', 'We are closed.') });

const pool = new pg.Pool({ connectionString: process.env['POSTGRES_URL'] });
const { runtime, workflows } = await startApplication(
  {
    topics: (topic) => topic.replace(/[^/]+$/, `${process.env['SCHEMA']}-$&`),
    logger: consoleLogger({ level: 'silent' }),
    workflows: {
      store: postgresWorkflowStore({ pool, schema: process.env['SCHEMA'] }),
      definitions: release === '1' ? [first] : [first, second],
      leaseMs: 10_000,
    },
  },
  wireFromEnv(),
);
const server = await serveChats(workflows!);
console.log(`url http://127.0.0.1:${(server.address() as { port: number }).port}`);
process.once('SIGTERM', () => void runtime.drain().then(() => process.exit(0)));
