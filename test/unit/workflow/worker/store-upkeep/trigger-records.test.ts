// When a worker deletes the trigger record of a version that was rolled back.
import { expect, it, vi } from 'vitest';
import { days, hours } from '../../../../../src/index.js';
import { FakeClock } from '../../../../../src/testing.js';
import { triggerControllersOf, triggerRecordKey } from '../../../../../src/workflow/triggers/trigger-forwarding.js';
import { WorkflowRecords } from '../../../../../src/workflow/storage/workflow-records.js';
import { StoreUpkeep } from '../../../../../src/workflow/worker/store-upkeep.js';
import { ignore } from '../../../../support/workflow/manual-worker.js';
import { memoryRecords } from '../../../../support/workflow/memory-records.js';

const RECORD = triggerRecordKey('main', 2);

it.each<[string, number, object, boolean]>([
  ['has had no worker for two hours', hours(2), {}, true],
  ['had a worker just under two hours ago', hours(2) - 1, {}, false],
  ['was not deleted by the store', hours(2), { delete: async () => false }, false],
])('a forwarded message is reported as deleted only if it is: its version %s', async (_, nowMs, methods, isDeleted) => {
  const clock = new FakeClock(0);
  const warn = vi.fn();
  const { store } = await memoryRecords(methods);
  const records = WorkflowRecords.of(store, { clock });
  const controllers = triggerControllersOf(records);
  await controllers.registerForVersion(RECORD, 2, { fingerprints: {}, idFunctions: {} });
  const command = { message: null, handler: 'orders', key: undefined, publishedMs: 0, startedIds: [] };
  await controllers.send(RECORD, { eventId: 'copy', command, nowMs: 0 });
  await clock.advanceBy(nowMs);

  await new StoreUpkeep({
    owner: 'worker',
    outgoing: { fullName: String, maxMessageBytes: () => Infinity },
    publishExpiredEvent: async () => true,
    records,
    clock,
    logger: { debug: ignore, info: ignore, warn, error: warn },
    ownNames: ['main'],
    retentionMs: days(30),
    versions: () => [],
    wake: ignore,
    deadLettersOf: ignore,
    yieldToEventLoop: async () => undefined,
  }).runIfDue();

  expect(warn.mock.calls).toEqual(
    isDeleted ? [[expect.stringContaining('messages deleted'), { workflow: 'main', version: 2, count: 1 }]] : [],
  );
  expect((await store.get(RECORD)) === undefined).toBe(isDeleted);
});
