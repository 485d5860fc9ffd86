// When the upkeep of the store makes a limit look for the workflows of an earlier deploy.
import { expect, it } from 'vitest';
import { days } from '../../../../src/index.js';
import type { WorkflowKey } from '../../../../src/ports/workflow/workflow-store.js';
import { FakeClock } from '../../../../src/testing.js';
import { startOrderKey, type StartOrderState } from '../../../../src/workflow/limits/limit-protocol.js';
import { StoreUpkeep } from '../../../../src/workflow/worker/store-upkeep.js';
import { problemLog } from '../../../support/problem-log.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';
import { intakeParts, runnableWorkflow } from '../../../support/workflow/worker-parts.js';

const NEW = { version: 1, seed: 'seed', attributes: {} };
const ARRIVALS = startOrderKey('job');

it.each([
  { name: 'wakes a limit that has missed a run', createdMs: 100, expected: [ARRIVALS] },
  { name: 'does not wake a limit that knows every run', createdMs: 99, expected: [] },
])('the upkeep $name', async ({ createdMs, expected }) => {
  const { store, records, time } = await memoryRecords();
  await store.start(ARRIVALS, { ...NEW, input: { queuedBeforeMs: 100 } satisfies StartOrderState }, 0);
  await store.start({ name: 'job', id: 'a' }, NEW, createdMs);
  const { logger, problems } = problemLog();
  const woken: WorkflowKey[] = [];

  await new StoreUpkeep({
    ...intakeParts(records, new FakeClock(time.nowMs), logger),
    ownNames: ['job'],
    retentionMs: days(30),
    versions: () => [runnableWorkflow('job', { limits: { concurrency: 1 } })],
    wake: (key) => void woken.push(key),
    deadLettersOf: () => expect.unreachable(),
    publishExpiredEvent: async () => true,
    yieldToEventLoop: async () => undefined,
  }).runIfDue();

  expect(woken).toEqual(expected);
  expect(problems()).toBe('');
});
