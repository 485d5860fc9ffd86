// The recipes for floods and shared limits in docs/guides/handlers/tenants.md, on three workers.
import * as pulsework from 'pulsework';
import { defineHandler, minutes, seconds, success, topic, waitUntimed, type Delivery } from 'pulsework';
import * as decorators from 'pulsework/decorators';
import { rateLimit } from 'pulsework/plugins';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { HANDLER_EVENTS } from '../support/events.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { ids, running, startFleet } from '../support/story.js';

const mails = topic<string>('mails');

it.each(HANDLER_EVENTS)('a flood moves aside and is sent in full through %s', async (_, event) => {
  const sent = new Set<string>();
  const fleet = await startFleet(({ sleep }) => {
    const send = (address: string) => sleep(200).then(() => void sent.add(address));
    const { Mailer } = loadRecipe('tenants', 'mailer.ts', { send }) as { Mailer: new () => object };
    return { handlers: [Mailer] };
  });
  const flood = ids('mail', 1000);
  await Promise.all(flood.map((id) => fleet.publish(mails, id, { properties: { tenant: 'large' } })));
  await fleet.publish(mails, 'urgent', { properties: { tenant: 'small' } });
  await fleet.advanceBy(seconds(1));
  expect(sent).toContain('urgent');
  expect(sent.size).toBeLessThan(300);
  await event(fleet);
  await fleet.advanceBy(minutes(2));
  expect(sent.size).toBe(1001);
});

// The `shared-limit` campaign runs the guide's SQL. Here a variable stands for the row, so that time can be virtual.
it.each(HANDLER_EVENTS)('handlers and steps share a limit without a timeout through %s', async (_, event) => {
  let turnMs = 0;
  const calls = new Map<string, number>();
  const fleet = await startFleet(({ sleep, clock }) => {
    let lastTurn = Promise.resolve();
    const reserve = async (signal: AbortSignal) => {
      if (!signal.aborted) await sleep((turnMs = Math.max(clock.now(), turnMs + 500)) - clock.now());
    };
    const call = async (id: string, run: { signal: AbortSignal }) => {
      await waitUntimed(run, (lastTurn = lastTurn.then(() => reserve(run.signal))));
      calls.set(id, clock.now());
    };
    const once = { timeoutMs: 2000, redelivery: { maxDeliveries: 1 } };
    const handle = (delivery: Delivery<string>) => call(delivery.payload, delivery).then(() => success());
    return {
      handlers: [defineHandler({ name: 'crm', source: mails, subscription: 'crm', ...once, handle })],
      ...running(
        defineWorkflow({
          name: 'sync',
          version: 1,
          input: z.null(),
          run: (flow) => flow.step('call', (step) => call(flow.id, step), once),
        }),
      ),
    };
  });
  for (const id of ids('contact', 20)) await fleet.publish(mails, id);
  for (const id of ids('sync', 20)) await fleet.workflows.start('sync', { id, input: null });
  await fleet.advanceBy(seconds(5));
  expect(calls.size).toBe(11);
  await event(fleet);
  await fleet.advanceBy(minutes(3));
  expect(calls.size).toBe(40);
});

it.each([
  ["the guide's concurrency", {}, 3 * 4],
  ['a concurrency of 12', { concurrency: 12 }, 3 * 12],
])('a paused handler with a shared limit makes up to one more call per slot, with %s', async (_, options, slots) => {
  let turnMs = 0;
  const updated: string[] = [];
  const fleet = await startFleet(({ sleep, clock }) => {
    class Pool {
      on = () => this;
      async query() {
        turnMs = Math.max(clock.now(), turnMs + 500);
        return { rows: [{ ms: turnMs - clock.now() }] };
      }
    }
    const Subscribe = (source: never, own: object) => decorators.Subscribe(source, { ...own, ...options });
    const modules: Record<string, unknown> = {
      pg: { Pool },
      pulsework,
      'pulsework/decorators': { ...decorators, Subscribe },
      'node:timers/promises': { setTimeout: sleep },
    };
    const declared = { require: (name: string) => modules[name], updateContact: (id: string) => updated.push(id) };
    modules['./shared-limit.js'] = loadRecipe('tenants', 'shared-limit.ts', declared);
    const { Crm } = loadRecipe('tenants', 'crm.ts', declared) as { Crm: new () => object };
    return { handlers: [Crm] };
  });
  const contacts = ids('contact', 60);
  for (const id of contacts) await fleet.publish(topic<string>('contacts'), id);
  await fleet.advanceBy(1_200);
  const subscriptions = fleet.workers.map(({ runtime }) => runtime.subscription('crm', 'contacts'));
  const callsBeforePause = updated.length;

  for (const subscription of subscriptions) subscription.pause();
  await fleet.advanceBy(minutes(1));
  const lateCalls = updated.length - callsBeforePause;
  expect(lateCalls).toBeGreaterThan(slots / 2);
  expect(lateCalls).toBeLessThanOrEqual(slots);

  for (const subscription of subscriptions) subscription.resume();
  await fleet.advanceBy(minutes(1));
  expect(updated.toSorted()).toEqual(contacts);
});

it.each([
  { topics: ['urgent', 'bulk'], type: 'failover', by: 'runtime', isAttached: false, warnings: 3 },
  { topics: ['urgent', 'bulk'], type: 'failover', by: 'runtime', isAttached: true, warnings: 3 },
  { topics: ['urgent', 'bulk'], type: 'failover', by: 'handler', isAttached: false, warnings: 0 },
  { topics: ['urgent', 'bulk'], type: 'shared', by: 'runtime', isAttached: false, warnings: 0 },
  { topics: ['bulk'], type: 'failover', by: 'runtime', isAttached: true, warnings: 0 },
] as const)(
  'a rateLimit warns only if it covers several Failover topics: %j',
  async ({ topics, type, by, isAttached, warnings }) => {
    const fleet = await startFleet(() => {
      const plugins = [rateLimit({ perSecond: 50, by })];
      const options = { subscription: 'mailer', type, plugins: isAttached ? plugins : [], handle: () => success() };
      return {
        plugins: isAttached ? [] : plugins,
        handlers: topics.map((name) => defineHandler({ name, source: topic(name), ...options })),
      };
    });
    expect(fleet.logs.filter(({ message }) => message.includes('several Failover'))).toHaveLength(warnings);
  },
);
