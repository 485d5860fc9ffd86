// The counts, ids and keys that an operator reads match what happened.
import { MeterProvider, MetricReader } from '@opentelemetry/sdk-metrics';
import { Runtime, consoleLogger, defineHandler, minutes, poison, retryAfter, success, topic } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { embedded } from 'pulsework/embedded';
import { openTelemetry } from 'pulsework/otel';
import { auditLog } from 'pulsework/plugins';
import { expect, it, onTestFinished } from 'vitest';
import type { GroupPage } from '../../../src/tools/operations/dead-letters/browsing/types.js';
import type { Overview } from '../../../src/tools/operations/monitor/types.js';
import { startFleet } from '../../stories/support/story.js';
import { callApi } from '../../support/dashboard-api.js';
import { DeadLetterWorld, listAll } from '../../support/fixtures/dead-letter-world.js';
import { LeapingClock } from '../../support/workflow/leaping-clock.js';

const PAY = { name: 'pay', source: 'orders', subscription: 'pay' };

it('the overview counts only the own letters of handlers that share a dead letter topic', async () => {
  const plugin = dashboard({ port: 0 });
  const handlers = Object.entries({ charge: 5, mail: 1, ship: 0 }).map(([name, failures]) =>
    defineHandler({
      name,
      source: topic<number>('orders'),
      subscription: name,
      deadLetterTopic: 'failed',
      handle: ({ payload }) => (payload < failures ? poison('broken') : success()),
    }),
  );
  const logger = consoleLogger({ level: 'silent' });
  const clock = new LeapingClock();
  const runtime = await Runtime.start({ transport: embedded({ clock }), handlers, plugins: [plugin], logger });
  onTestFinished(async () => {
    await runtime.close();
  });
  for (let n = 0; n < 5; n++) await runtime.publisher(topic('orders')).publish(n);

  const counts = async () => {
    // The dashboard reads the broker every three seconds.
    clock.leap(500);
    const { handlers: shown } = (await callApi<Overview>(plugin, 'overview')).body;
    return Object.fromEntries(shown.map((each) => [each.name, each.deadLetters]));
  };

  await expect.poll(counts, { timeout: 30_000 }).toEqual({ charge: 5, mail: 1, ship: 0 });
});

it.each([1, 3])(
  'the dashboard lists each letter without a handler once, after one subscription has lost %i of 3',
  async (limit) => {
    const { broker } = embedded();
    const world = new DeadLetterWorld(() => embedded({ broker }));
    const deadLetterTopic = 'failed';
    const audit = world.handler({ name: 'audit', subscription: 'audit', deadLetterTopic });
    const charge = (options = {}) => world.handler({ deadLetterTopic, deadLetterSubscription: 'billing', ...options });
    await (await world.fail([audit, charge()], 3)).close();
    await world
      .letters([audit, charge()])
      .purge({ topic: deadLetterTopic, subscription: 'audit', handler: 'charge', limit });
    await world.letters([audit, charge()]).purge({ handler: 'audit' });
    const handlers = [audit, charge({ name: 'pay', subscription: 'billing-v2' })];
    const plugin = dashboard({ port: 0 });
    const logger = consoleLogger({ level: 'silent' });
    const runtime = await Runtime.start({ transport: embedded({ broker }), handlers, plugins: [plugin], logger });
    onTestFinished(async () => {
      await runtime.close();
    });

    expect(await listAll(world.letters(handlers))).toHaveLength(3);
    await expect
      .poll(async () => (await callApi<GroupPage>(plugin, 'dead-letters/groups')).body, {
        timeout: 30_000,
      })
      .toMatchObject({ letters: 3, items: [{ count: 3 }], status: { isComplete: true, problems: [] } });
  },
);

it('the log names the original id of a message that failed on a retry topic', async () => {
  const ids = new Set<string>();
  const pay = defineHandler({
    ...PAY,
    retryTopic: true,
    handle({ attempt, originId }) {
      ids.add(originId);
      return attempt === 1 ? retryAfter(minutes(10)) : poison('gone');
    },
  });
  const fleet = await startFleet({ handlers: [pay] });
  await fleet.publish('orders', 1);
  await fleet.advanceBy(minutes(11));

  expect(fleet.logs.filter(({ level }) => level === 'error').map(({ fields }) => fields['messageId'])).toEqual([
    ...ids,
  ]);
});

it('the backlog gauge counts a subscription once when runtimes share it', async () => {
  const reader = new (class extends MetricReader {
    protected onShutdown = () => Promise.resolve();
    protected onForceFlush = () => Promise.resolve();
  })();
  const meterProvider = new MeterProvider({ readers: [reader] });
  const handlers = [defineHandler({ ...PAY, handle: () => retryAfter(minutes(1)) })];
  const fleet = await startFleet(() => ({ handlers, telemetry: openTelemetry({ meterProvider }) }));
  for (let n = 0; n < 4; n++) await fleet.publish('orders', n);

  const { metrics } = (await reader.collect()).resourceMetrics.scopeMetrics[0]!;

  expect(
    metrics.find(({ descriptor }) => descriptor.name === 'pulsework.subscription.backlog')?.dataPoints,
  ).toMatchObject([{ value: 4 }]);
});

it('the audit log reports every record of a failed burst without a further failure', async () => {
  const plugins = [auditLog({ write: () => Promise.reject(new Error('disk full')) })];
  const fleet = await startFleet(
    { plugins, handlers: [defineHandler({ ...PAY, handle: () => success() })] },
    { workers: 1 },
  );
  for (let n = 0; n < 20; n++) await fleet.publish('orders', n);
  await fleet.advanceBy(11_000);

  expect(fleet.logs.map(({ fields }) => fields['records'])).toEqual([1, 19]);
});

it('health names a full key that is not ASCII', async () => {
  const fleet = await startFleet(
    (process) => ({
      handlers: [
        defineHandler({
          ...PAY,
          type: 'key-shared',
          ordering: 'key',
          maxLaneMessages: 3,
          handle: () => process.sleep(5_000).then(() => success()),
        }),
      ],
    }),
    { workers: 1 },
  );
  for (let n = 0; n < 10; n++) await fleet.publish('orders', n, { key: 'Zürich' });
  await fleet.advanceBy(100);

  expect(fleet.worker(1).runtime.health()[0]?.fullKey).toBe('Zürich');
});
