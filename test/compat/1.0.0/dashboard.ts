// A script written against release 1a0a6bcc that calls every route of the dashboard. It prints the status of each
// response, and the path and type of each field. Do not adapt it to later releases.
/* oxlint-disable typescript/no-unsafe-member-access -- a script has no types for the responses */
import { setTimeout as sleep } from 'node:timers/promises';
import { Runtime, consoleLogger, defineHandler, hours, poison, success, topic } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { embedded } from 'pulsework/embedded';
import { Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { z } from 'zod';

const orders = topic<{ id: string }>('orders');
const charge = defineHandler({
  name: 'charge',
  source: orders,
  subscription: 'billing',
  handle: ({ payload }) => (payload.id === 'good' ? success() : poison(new Error('declined'))),
});
const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.object({ fails: z.boolean() }),
  signals: { go: z.string() },
  async run(flow, { fails }) {
    await flow.step('reserve', () => 'reserved');
    return fails ? flow.step('ship', () => poison('closed')) : flow.signal('go');
  },
});

const plugin = dashboard({ port: 0, token: 'a-token-for-the-script' });
const logger = consoleLogger({ level: 'silent' });
const runtime = await Runtime.start({ transport: embedded(), handlers: [charge], plugins: [plugin], logger });
const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [order] });
const routes: Record<string, string[]> = {};

export function fieldsOf(value: unknown, path: string): string[] {
  if (Array.isArray(value)) return [`${path} array`, ...value.flatMap((item) => fieldsOf(item, `${path}[]`))];
  if (typeof value !== 'object' || value === null) return value === null ? [] : [`${path} ${typeof value}`];
  return Object.entries(value).flatMap(([name, part]) => fieldsOf(part, `${path}.${name}`));
}

// oxlint-disable-next-line typescript/no-explicit-any -- a script has no types for the responses
async function call(method: 'GET' | 'POST', path: string, params: object = {}): Promise<any> {
  const query = method === 'GET' ? `?${new URLSearchParams({ ...params }).toString()}` : '';
  const response = await fetch(`${plugin.url}api/${path}${query}`, {
    method,
    headers: { 'x-pulsework-token': 'a-token-for-the-script', 'content-type': 'application/json' },
    ...(method === 'POST' && { body: JSON.stringify(params) }),
  });
  const body: unknown = await response.json();
  routes[`${method} ${path}`] = [`status ${response.status}`, ...new Set(fieldsOf(body, 'body'))];
  return body;
}

async function until(condition: () => Promise<boolean>): Promise<void> {
  const endMs = Date.now() + 60_000;
  while (!(await condition())) {
    if (Date.now() > endMs) throw new Error(`timed out waiting for ${String(condition)}: ${JSON.stringify(routes)}`);
    await sleep(50);
  }
}

const ended = (id: string) =>
  workflows
    .handle(order, id)
    .result()
    .catch(() => undefined);
const waiting = (id: string) => until(async () => (await workflows.describe(order, id))?.waits[0]?.name === 'go');

for (const id of ['good', 'bad']) await runtime.publisher(orders).publish({ id }, { key: id });
for (const id of ['failed', 'signalled', 'cancelled', 'terminated', 'selected']) {
  const input = JSON.stringify({ fails: id === 'failed' });
  await call('POST', 'workflows/start', { name: 'order', id, input, attributes: '{"shop":"north"}' });
  await (id === 'failed' ? ended(id) : waiting(id));
}

await call('GET', 'session');
await until(async () => (await call('GET', 'dead-letters/letters', { handler: 'charge' })).total === 1);
await call('GET', 'dead-letters/groups', { handler: 'charge', offset: 0, limit: 10 });
await call('GET', 'dead-letters/letter', { id: (await call('GET', 'dead-letters/letters')).items[0].id });
await until(async () => {
  const { isLoading, attention } = await call('GET', 'overview');
  return isLoading === false && attention.length >= 2;
});
await until(async () => (await call('GET', 'handler', { handler: 'charge' })).subscriptionHistory.length > 0);
await call('GET', 'workers');
for (const action of ['cancel', 'confirm']) {
  const { id: change } = await call('POST', 'dead-letters/prepare', { action: 'purge', handler: 'charge' });
  await until(async () => (await call('GET', 'dead-letters/change', { change })).state === 'counted');
  await call('POST', `dead-letters/${action}`, { change });
}
await until(async () => JSON.stringify(await call('GET', 'dead-letters/changes')).includes('"done"'));
await call('POST', 'handler/pause', { handler: 'charge', reason: 'incident' });
await call('POST', 'handler/resume', { handler: 'charge' });
for (const action of ['release', 'skip']) {
  await call('POST', `handler/${action}`, { handler: 'charge', topic: 'orders', messageId: '1:1' });
}

const failed = { name: 'order', id: 'failed' };
await call('GET', 'workflows/names');
await call('GET', 'workflows', { name: 'order', 'attribute.shop': 'north' });
for (const view of ['show', 'export', 'timeline']) await call('GET', `workflows/${view}`, failed);
await call('GET', 'workflows/span', { ...failed, run: 1, index: 0 });
await call('POST', 'workflows/fork', { ...failed, forkId: 'fork', from: 'ship' });
await call('POST', 'workflows/retry', { ...failed, status: 'failed' });
await Promise.all(['failed', 'fork'].map(ended));
await call('POST', 'workflows/delete', { name: 'order', id: 'fork' });
await call('POST', 'workflows/signal', { name: 'order', id: 'signalled', signal: 'go', payload: '"a"', eventId: '1' });
await call('POST', 'workflows/cancel', { name: 'order', id: 'cancelled' });
await call('POST', 'workflows/terminate', { name: 'order', id: 'terminated' });
await Promise.all(['signalled', 'cancelled', 'terminated'].map(ended));
for (const action of ['cancel', 'retry']) {
  const { workflows: selected } = await call('GET', 'workflows/selection', { action, name: 'order' });
  await call('POST', `workflows/${action}-all`, { workflows: selected });
}

const schedule = { name: 'order', id: 'daily' };
await workflows.schedules.set(order, 'daily', { everyMs: hours(24), input: { fails: false } });
await call('GET', 'schedules');
await call('GET', 'schedules/show', schedule);
for (const action of ['pause', 'resume', 'trigger', 'delete']) await call('POST', `schedules/${action}`, schedule);

await runtime.close();
console.log(JSON.stringify(routes, undefined, 2));
