// When the pass of a controller deletes its record.
import { expect, it, vi } from 'vitest';
import { days } from '../../../../src/index.js';
import type { WorkflowRecord } from '../../../../src/ports/workflow/workflow-store.js';
import { FakeClock } from '../../../../src/testing.js';
import { recordKeyOf } from '../../../../src/workflow/storage/internal/record-kinds.js';
import { ControllerActivation } from '../../../../src/workflow/worker/controller-activation.js';
import { builtRun, signalEvent } from '../../../support/workflow/built-runs.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';
import { workerParts } from '../../../support/workflow/worker-parts.js';

const KEY = recordKeyOf('triggers', 'job', '1');

interface Pass {
  readonly hasCommand?: boolean;
  readonly record?: Partial<WorkflowRecord>;
  readonly nextRunAt?: number;
  readonly isCommandedMeanwhile?: boolean;
}

it.each<[string, Pass, boolean]>([
  ['has had nothing to do for a day', {}, true],
  ['has just read a command', { hasCommand: true }, false],
  ['had a pass just under a day ago', { record: { runStartedMs: 1 } }, false],
  ['was last written by release 1.9.0', { record: { seed: 'deletable controller' } }, true],
  ['has a further pass', { nextRunAt: days(2) }, false],
  ['gets a command during its last write', { isCommandedMeanwhile: true }, false],
])('an unused controller is deleted only if that loses nothing: it %s', async (_, pass, isDeleted) => {
  const { hasCommand = false, nextRunAt, isCommandedMeanwhile = false } = pass;
  const { store, records } = await memoryRecords();
  const fields = { ...KEY, seed: 'controller', runStartedMs: 0, endedMs: undefined, ...pass.record };
  await store.restore(builtRun('running', [], hasCommand ? [signalEvent('command')] : [], fields));
  const write = store.write.bind(store);
  if (isCommandedMeanwhile) {
    vi.spyOn(store, 'write').mockImplementationOnce(async (...call) => {
      await store.append(KEY, signalEvent('late command'), { nowMs: days(1), keepMs: 0 });
      return write(...call);
    });
  }
  const deps = {
    ...workerParts(records, new FakeClock(days(1))),
    registered: [{ name: KEY.name, version: 1 }],
    retentionMs: days(30),
    yieldToEventLoop: async () => undefined,
  };
  const code = { controller: async () => ({ state: null, nextRunAt }), isUnused: () => true };

  const wakeMs = await new ControllerActivation('triggers', KEY, deps, code).run();

  expect((await store.get(KEY))?.status).toBe(isDeleted ? undefined : 'running');
  expect(wakeMs).toBe(nextRunAt);
});
