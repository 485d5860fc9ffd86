// Why, and for how long, a worker holds timeouts because it is behind on a topic that sends signals.
import { expect, it, onTestFinished } from 'vitest';
import { defineHandler, minutes, seconds, success, topic, type Delivery, type Outcome } from '../../../../src/index.js';
import { testRuntime } from '../../../../src/testing.js';
import { readOthersLags } from '../../../../src/workflow/intake/shared-lags.js';
import { TriggerLagTracker } from '../../../../src/workflow/intake/trigger-lag-tracker.js';
import { recordKeyOf } from '../../../../src/workflow/records/record-kinds.js';
import { problemLog } from '../../../support/problem-log.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';

async function started() {
  const deliveries: Delivery[] = [];
  const handle = (delivery: Delivery) => (deliveries.push(delivery), success());
  const kit = await testRuntime({
    handlers: [defineHandler({ name: 'h', source: topic('in'), subscription: 's', handle })],
  });
  const { clock } = kit;
  const { records, store, time } = await memoryRecords();
  Object.defineProperty(time, 'nowMs', { get: () => clock.now() });
  const tracker = new TriggerLagTracker('job', {
    records,
    clock,
    logger: problemLog().logger,
    versions: () => [],
    owner: 'me',
  });
  onTestFinished(() => (tracker.close(), kit.close()));
  tracker.handlers.add('h');
  tracker.start();
  await kit.advanceBy(seconds(5));
  await kit.publish('in', 1);
  await kit.settled();
  const publishedMs = clock.now();
  return {
    ...{ kit, tracker, records, store, publishedMs },
    report: (kind: Outcome['kind']) => tracker.onMessageHandled(deliveries[0]!, { kind } as Outcome, ['a']),
    reasons: async () => (await tracker.readLags()).map(({ reason }) => reason),
  };
}

it.each([
  [999, []],
  [1_000, ['catching up']],
])('a message that is %i ms old causes the lags %j for two seconds', async (ageMs, expected) => {
  const { kit, report, reasons } = await started();
  await kit.advanceBy(ageMs);
  report('success');
  expect(await reasons()).toEqual(expected);
  await kit.advanceBy(seconds(2));

  expect(await reasons()).toEqual([]);
});

it('a message that met a store outage is a lag until it is stored, and the worker then catches up', async () => {
  const { report, reasons } = await started();
  report('dependency-down');
  expect(await reasons()).toEqual(['store outage']);
  report('success');

  expect(await reasons()).toEqual(['catching up']);
});

it('a paused handler is a lag until shortly after it resumes', async () => {
  const { kit, tracker, reasons } = await started();
  tracker.onPauseChanged('h', true);
  await kit.advanceBy(minutes(1));
  expect(await reasons()).toEqual(['paused']);
  tracker.onPauseChanged('h', false);
  await kit.advanceBy(seconds(2));

  expect(await reasons()).toEqual([]);
});

it.each([
  ['dependency-down', 0],
  ['retry', 500],
] as const)('a pause after the outcome "%s" counts from %i ms after that message', async (kind, afterMs) => {
  const { kit, tracker, report, publishedMs } = await started();
  report(kind);
  await kit.advanceBy(500);
  tracker.onPauseChanged('h', true);

  expect((await tracker.readLags()).at(-1)).toMatchObject({ reason: 'paused', publishedMs: publishedMs + afterMs });
});

it('a worker tries again soon if another worker is writing the shared lags', async () => {
  const { kit, tracker, records, store } = await started();
  const reader = { workflow: 'job', owner: 'other', nowMs: kit.clock.now() };
  await records.sharedList('triggerLags', 'job').update('other', () => []);
  await store.acquire(recordKeyOf('triggerLags', 'job', 'holds'), { ...reader, leaseMs: 100 });
  tracker.onPauseChanged('h', true);
  await kit.advanceBy(300);

  expect(await readOthersLags(records, reader)).toMatchObject([{ reason: 'paused' }]);
});
