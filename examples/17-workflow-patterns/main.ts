// Runs each pattern once.
import assert from 'node:assert';
import { once } from 'node:events';
import { consoleLogger, type ResolvableClass } from 'pulsework';
import { defineConfig, startApplication } from 'pulsework/operations';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { startFailed, topics, transport } from '../broker.js';
import { Account } from './account.js';
import { Review, Submission } from './child-deadline.js';
import { Digest } from './digest.js';
import { HedgedQuote } from './hedged-request.js';
import { Import, ImportPage } from './sliding-window.js';

/** The primary provider never answers. */
async function quote(provider: string, signal: AbortSignal): Promise<number> {
  if (provider === 'primary' && !signal.aborted) await once(signal, 'abort');
  signal.throwIfAborted();
  return 995;
}

/** Creates a new instance for each execution, as a dependency injection container would. */
function resolve(workflowClass: ResolvableClass): object {
  if (workflowClass === HedgedQuote) return new HedgedQuote({ quote });
  if (workflowClass === ImportPage) return new ImportPage({ load: async () => 100 });
  if (workflowClass === Account) return new Account({ pay: async () => undefined });
  if (workflowClass === Digest) {
    return new Digest({ send: async (user, lines) => console.log(`digest for ${user}: ${lines.join(', ')}`) });
  }
  return new workflowClass();
}

const logger = consoleLogger({ level: 'silent' });
const definitions = [HedgedQuote, Submission, Review, Import, ImportPage, Digest, Account];
// The in-memory store loses its workflows on exit. Use SQLite or PostgreSQL in production.
const config = defineConfig({ topics, workflows: { store: memoryWorkflowStore(), definitions }, resolve, logger });
const { runtime, workflows } = await startApplication(config, transport).catch(startFailed);
assert(workflows);

const hedged = await workflows.start(HedgedQuote, { id: 'quote', input: { hedgeAfterMs: 20 } });
const { provider, cents } = await hedged.result();
console.log(`the ${provider} provider quoted ${cents}`);

const submission = await workflows.start(Submission, { id: 'plan', input: { document: 'the plan', deadlineMs: 50 } });
console.log(await submission.result());

const importing = await workflows.start(Import, { id: 'customers', input: { pages: 10 } });
console.log(`imported ${await importing.result()} rows in ${(await importing.describe())?.run} runs`);

for (const payload of ['new follower', 'new comment']) {
  const start = { id: 'ann', input: { collectMs: 20 } };
  await (await workflows.signalWithStart(Digest, { ...start, signal: 'notify', payload })).result();
}

const account = await workflows.start(Account, { id: 'ann', input: 100 });
const withdrawals = await Promise.allSettled([40, 40, 40].map((amount) => account.update('withdraw', amount)));
await account.signal('close');
const paid = withdrawals.filter(({ status }) => status === 'fulfilled').length;
console.log(`${paid} of 3 withdrawals were paid, and ${await account.result()} is left`);
await runtime.drain();
