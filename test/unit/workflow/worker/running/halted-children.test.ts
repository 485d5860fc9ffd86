// When a parent with a deadline at 1,000 ms reads its children, and which of them extend that deadline.
import { expect, it } from 'vitest';
import type { WorkflowStatus } from '../../../../../src/core/formats/workflow-journal.js';
import {
  createTimeoutExtensionEvent,
  type TimeoutExtension,
} from '../../../../../src/workflow/storage/events/timeout-extension.js';
import { HaltedChildren } from '../../../../../src/workflow/worker/running/halted-children.js';
import { builtRun } from '../../../../support/workflow/built-runs.js';
import { KEY, manualWorker, withState, type TestEvent } from '../../../../support/workflow/manual-worker.js';

async function parent(...events: readonly TestEvent[]) {
  const worker = await manualWorker((flow) => flow.child('bill', null, { id: 'b' }), { options: { timeoutMs: 1_000 } });
  await worker.deliver(...events);
  const execution = await worker.replay();
  const leased = await worker.lease();
  const run = { kind: 'admitted', execution, leased, wasReplayed: true } as const;
  return {
    execution,
    children: new HaltedChildren(run, worker.deps.historyLimits),
    storePausedChild: (status: WorkflowStatus, sinceMs: number) => {
      const error = { name: 'WorkflowPaused', message: 'paused', fields: { sinceMs } };
      const fields = { name: 'bill', id: 'b', error, parent: { ...KEY, run: 1, at: 0 }, runStartedMs: 0 };
      return worker.memory.restore(builtRun(status, [], [], fields));
    },
  };
}

it.each([
  ['gets more time if its child was paused before the deadline', 'running', 999, true],
  ['gets no more time if its child was paused at the deadline', 'running', 1_000, undefined],
  ['gets no more time if its paused child was terminated', 'terminated', 999, undefined],
] as const)('a parent %s', async (_, status, sinceMs, hasHaltedChild) => {
  const { children, storePausedChild } = await parent();
  await storePausedChild(status, sinceMs);

  expect((await children.check(1_000))?.hasHaltedChild).toBe(hasHaltedChild);
});

it('a parent reads its children once at the deadline, even after an earlier check', async () => {
  const { children, storePausedChild } = await parent();
  await storePausedChild('completed', 0);
  await children.check(500);
  expect(children.isCheckDue(1_000)).toBe(true);

  await children.check(1_000);

  expect(children.isCheckDue(1_000)).toBe(false);
});

it.each<[string, object, Partial<TimeoutExtension> | undefined, number, boolean]>([
  ['has reached its deadline', {}, undefined, 1_000, true],
  ['was cancelled', { isCancelled: true }, undefined, 1_000, false],
  ['has ended', { isOver: true }, undefined, 1_000, false],
  ['got more time for a pause of its own', { timeoutExtensionMs: 200 }, {}, 500, false],
  ['got more time for a halted child', { timeoutExtensionMs: 200 }, { hasHaltedChild: true }, 500, true],
])(
  'a parent reads its children only if they can move its deadline: it %s',
  async (_, state, extension, nowMs, isDue) => {
    const stored = { totalMs: 200, countedUntilMs: 400, isHeld: false, ...extension };
    const { children, execution } = await parent(...(extension ? [createTimeoutExtensionEvent(stored, 'id')] : []));
    withState(execution, state);

    expect(children.isCheckDue(nowMs)).toBe(isDue);
  },
);
