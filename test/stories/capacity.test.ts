// The recipes for floods and shared limits in docs/guides/fairness.md, on three workers.
import { defineHandler, minutes, seconds, success, topic, waitUntimed, type Delivery } from 'pulsework';
import { rateLimit } from 'pulsework/plugins';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { HANDLER_EVENTS } from './events.js';
import { ids, running, startFleet } from './story.js';

const mails = topic<string>('mails');
const overflow = topic<string>('mails-overflow');

it.each(HANDLER_EVENTS)('a flood moves aside and is sent in full through %s', async (_, event) => {
  const sent = new Set<string>();
  const fleet = await startFleet(({ sleep, clock }) => {
    const counts = new Map<string, number>();
    const deliver = async ({ payload }: Delivery<string>) => (await sleep(200), sent.add(payload), success());
    const sort = (delivery: Delivery<string>) => {
      const tenant = delivery.properties['tenant'] ?? '';
      const slot = `${tenant} ${Math.floor(clock.now() / 1000)}`;
      counts.set(slot, (counts.get(slot) ?? 0) + 1);
      return counts.get(slot)! <= 10
        ? deliver(delivery)
        : success(overflow.message(delivery.payload, { properties: { tenant } }));
    };
    return {
      handlers: [
        defineHandler({ name: 'sort', source: mails, subscription: 'mailer', publishes: [overflow], handle: sort }),
        defineHandler({ name: 'deliver', source: overflow, subscription: 'mailer', concurrency: 12, handle: deliver }),
      ],
    };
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
