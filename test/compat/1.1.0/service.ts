// A service written against release e8249abd. It runs the service of 1a0a6bcc with the same arguments, and adds what
// was new: journal format 4, grace periods, early cancellations and plugin hooks. Do not adapt it to later releases.
import { setTimeout as sleep } from 'node:timers/promises';
import { Runtime, hours, minutes, poison, systemClock, type Clock, type Plugin } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { Workflows, defineWorkflow } from 'pulsework/workflow';
import { z } from 'zod';
import { listedPatches } from '../listed-patches.js';
import { postgresStores, sqliteStores } from '../0.0.0/stores.js';

const [mode, dir = '', url, schema = ''] = process.argv.slice(2);
const writing = mode === 'write';
const offsetMs = Date.UTC(2024, 0, 1, writing ? 0 : 2, 10) - Date.now();
const clock: Clock = {
  now: () => systemClock.now() + offsetMs,
  elapsedMs: () => systemClock.elapsedMs(),
  setTimer: (delayMs, run) => systemClock.setTimer(delayMs, run),
  nextTurn: (run) => systemClock.nextTurn(run),
};
const events: string[] = [];
const codeOf = (error: unknown) => (error as { code: string }).code;

const tenants: Plugin = {
  name: 'tenants',
  onCreate: () => ({ tenant: writing ? 'acme' : 'globex' }),
  onWorkflowStatus: ({ workflow, status, attributes }) =>
    void events.push(`${workflow.id} ${status} for ${attributes['tenant']}`),
};

/** The second process changes the defaults, the validator and a patch. The run must keep its past. */
const Price = z.object({ currency: z.string().default(writing ? 'EUR' : 'USD') });
const recorded = defineWorkflow({
  name: 'recorded',
  version: 1,
  input: Price,
  signals: { price: Price, go: z.null() },
  ...listedPatches({ current: ['price'], retired: ['fee'] }),
  updates: { bid: { input: z.number() } },
  async run(flow, input) {
    const bids: unknown[] = [];
    flow.onUpdate('bid', (bid) => bids.push(bid), {
      validate(bid) {
        if (bid < (writing ? 1 : 10)) throw new Error('too low');
      },
    });
    const values = [!writing || flow.patched('fee'), flow.patched('price'), flow.uuid(), flow.random()];
    const drawn = await flow.step('draw', () => values);
    const price = await flow.signal('price');
    if (flow.id === 'retried') await flow.step('ship', () => (writing ? poison('closed') : null));
    await flow.signal('go');
    return { input, price, bids, values, drawn };
  },
});

/** Both catch their timeout, and are in their grace period when the first process stops. */
const GRACE = { timeoutMs: 1_000, graceMs: hours(1) };
const stubborn = defineWorkflow({
  name: 'stubborn',
  version: 1,
  input: z.null(),
  ...GRACE,
  async run(flow) {
    await flow.step('hold', () => null, { compensate: () => void events.push('undo hold') });
    await flow.signal('never').catch(() => flow.signal('cleanup'));
  },
});
const scoped = defineWorkflow({
  name: 'stubborn-scope',
  version: 1,
  input: z.null(),
  run: (flow) =>
    flow.scope('booking', () => flow.signal('never').catch(() => flow.signal('cleanup')), GRACE).catch(codeOf),
});
const retired = defineWorkflow({ name: 'retired', version: 1, input: z.null(), run: (flow) => flow.signal('never') });

async function write(workflows: Workflows): Promise<void> {
  for (const id of ['waiting', 'retried']) {
    const handle = await workflows.start(recorded, { id, input: {} });
    await handle.update('bid', 5);
    await handle.update('bid', 0, { updateId: 'rejected' }).catch(codeOf);
    await handle.signal('price', {});
  }
  for (const workflow of [stubborn, scoped, retired]) {
    await workflows.start(workflow.name, { id: workflow.name, input: null });
  }
  await workflows.cancel(recorded, 'cancelled-early');
  // This half runs only when the data is recorded. The report shows whether the wait was long enough.
  await sleep(8_000);
}

async function resume(workflows: Workflows): Promise<object> {
  const rejected = await workflows.update(recorded, 'waiting', 'bid', 50, { updateId: 'rejected' }).catch(codeOf);
  await workflows.retry(recorded, 'retried');
  for (const id of ['waiting', 'retried']) await workflows.signal(recorded, id, 'go', null);
  await workflows.start(recorded, { id: 'cancelled-early', input: {} });
  const results: Record<string, unknown> = {};
  for (const handle of [
    ...['waiting', 'retried', 'cancelled-early'].map((id) => workflows.handle('recorded', id)),
    ...[stubborn, scoped].map(({ name }) => workflows.handle(name, name)),
  ]) {
    results[handle.id] = await handle.result({ timeoutMs: minutes(1) }).catch(codeOf);
  }
  return { results, rejected, purged: await workflows.purge('retired'), events };
}

async function withWorker<T>(work: (workflows: Workflows) => Promise<T>): Promise<T> {
  const stores = url === undefined ? sqliteStores(dir, clock) : postgresStores(url, schema, clock);
  const runtime = await Runtime.start({ transport: embedded({ clock }), handlers: [], plugins: [tenants] });
  const definitions = [recorded, stubborn, scoped, ...(writing ? [retired] : [])];
  const result = await work(
    await Workflows.start({ runtime, store: stores.workflows, definitions, scanIntervalMs: 200 }),
  );
  await runtime.drain();
  await stores.close();
  events.sort();
  return result;
}

if (writing) await withWorker(write);
// The earlier service prints its own report, or kills the process after writing.
console.log('{ "earlier":');
await import('../1.0.0/service.js');
console.log(`, "added": ${JSON.stringify(await withWorker(resume), undefined, 2)} }`);
