// A `cancelOn` trigger on a real broker that the worker cannot reach for a while.
import { Runtime, consoleLogger, seconds, topic } from 'pulsework';
import { wire } from 'pulsework/wire';
import { Workflows, cancelOn, memoryWorkflowStore } from 'pulsework/workflow';
import { expect } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';
import { Bookings } from './cancellable-booking.js';

const POLL = { timeout: 60_000 };
const logger = consoleLogger({ level: 'silent' });

test('a cancellation wins against a timer that ends during a broker outage', POLL, async ({ pulsar, proxy }) => {
  const source = pulsar.newTopic();
  const name = `booking-${source.split('/').at(-1)}`;
  const bookings = new Bookings(seconds(3));
  const definitions = [bookings.define({ name, triggers: [cancelOn<string>(source, { id: ({ key = '' }) => key })] })];
  const start = async (serviceUrl: string) =>
    closedAfterTest(await Runtime.start({ transport: wire({ serviceUrl }), handlers: [], logger }));
  const otherService = await start(pulsar.serviceUrl);
  const runtime = await start(proxy.serviceUrl);
  const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions });
  const ids = ['cancelled', 'kept'];
  const runs = () => Promise.all(ids.map((id) => workflows.describe(name, id)));

  // The runs reach their sleep without the broker, so no timer can end before the outage begins.
  proxy.refuse();
  proxy.reset();
  for (const id of ids) await workflows.start(name, { id, input: null });
  await expect.poll(async () => (await runs()).map((run) => run?.waits[0]?.command), POLL).toEqual(['sleep', 'sleep']);
  const dueMs = Math.max(...(await runs()).map((run) => run?.waits[0]?.untilMs ?? Infinity));
  await otherService.publisher(topic(source)).publish({}, { key: 'cancelled' });
  await expect.poll(() => Date.now(), POLL).toBeGreaterThan(dueMs + 500);
  proxy.heal();

  await expect.poll(async () => (await runs()).map((run) => run?.status), POLL).toEqual(['cancelled', 'completed']);
  expect(ids.map((id) => bookings.effectsOf(id))).toEqual([
    ['charge', 'refund'],
    ['charge', 'ship'],
  ]);
});
