// Why, and for how long, a worker holds timeouts because it is behind on a topic that sends signals.
import { expect, it, onTestFinished, vi } from 'vitest';
import { defineHandler, minutes, seconds, success, topic, type Delivery, type Outcome } from '../../../../src/index.js';
import { testRuntime } from '../../../../src/testing.js';
import { SharedLags } from '../../../../src/workflow/triggers/shared-lags.js';
import { TriggerLagTracker } from '../../../../src/workflow/triggers/trigger-lag-tracker.js';
import { recordKeyOf } from '../../../../src/workflow/storage/internal/record-kinds.js';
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
    scanIntervalMs: seconds(5),
  });
  onTestFinished(() => (tracker.close(), kit.close()));
  tracker.handlers.add('h');
  tracker.start();
  await kit.advanceBy(seconds(5));
  await kit.publish('in', 1);
  await kit.settled();
  const publishedMs = clock.now();
  return {
    ...{ kit, tracker, records, store, publishedMs, delivery: deliveries[0]! },
    report: (kind: Outcome['kind']) => tracker.onMessageHandled(deliveries[0]!, { kind } as Outcome, ['a']),
    reasons: async () => (await tracker.readLags(0)).map(({ reason }) => reason),
  };
}

it.each([
  ['that is younger than a second causes no lag', 999, []],
  ['that is a second old causes a lag for two seconds', 1_000, ['catching up']],
])('a message %s', async (_, ageMs, expected) => {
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

  expect((await tracker.readLags(0)).at(-1)).toMatchObject({ reason: 'paused', publishedMs: publishedMs + afterMs });
});

it('a worker tries again soon if another worker is writing the shared lags', async () => {
  const { kit, tracker, records, store } = await started();
  const reader = { workflow: 'job', owner: 'other', nowMs: kit.clock.now() };
  await records.sharedList('triggerLags', 'job').update('other', () => []);
  await store.acquire(recordKeyOf('triggerLags', 'job', 'holds'), { ...reader, leaseMs: 100 });
  tracker.onPauseChanged('h', true);
  await kit.advanceBy(300);

  const shared = await new SharedLags(records, 'job', 'other').readOthers();
  expect(shared).toMatchObject([{ reason: 'paused' }, { reason: 'silent worker' }]);
});

it('a deferred message is a lag, and a worker stops writing once it has none', async () => {
  const { kit, store, report, reasons } = await started();
  report('defer');
  expect(await reasons()).toEqual(['forwarding']);
  await kit.advanceBy(seconds(17));
  const acquire = vi.spyOn(store, 'acquire');
  await kit.advanceBy(seconds(5));

  expect(acquire).not.toHaveBeenCalled();
  expect(await reasons()).toEqual([]);
});

it('a worker tracks at most 1,000 retried messages, but every outage', async () => {
  const { tracker, delivery, reasons } = await started();
  const report = (n: number, kind: string) =>
    tracker.onMessageHandled(
      Object.defineProperty(delivery, 'originId', { value: `${n}`, configurable: true }),
      { kind } as Outcome,
      ['a'],
    );
  for (let n = 0; n <= 1_000; n++) report(n, 'retry');
  report(1_001, 'dependency-down');

  expect((await reasons()).slice(999)).toEqual(['retrying a message', 'store outage']);
});

it('a message that succeeds on a later attempt holds only the timeouts of its own workflows', async () => {
  const { tracker, delivery, report } = await started();
  Object.defineProperty(delivery, 'attempt', { value: 2 });
  report('success');

  expect(await tracker.readLags(0)).toMatchObject([{ reason: 'retrying a message', ids: ['a'] }]);
});
