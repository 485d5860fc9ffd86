// How long a worker leaves an update that it lacks to the workers of a later release.
import { expect, it } from 'vitest';
import { z } from 'zod';
import { minutes, seconds } from '../../../../src/index.js';
import { findMissingUpdate, isUpdateForNewerRelease } from '../../../../src/workflow/rollouts/added-updates.js';
import { builtRun, marker } from '../../../support/workflow/built-runs.js';
import { runnableWorkflow } from '../../../support/workflow/worker-parts.js';

const WORKFLOW = runnableWorkflow('job', { version: 2, updates: { add: { input: z.null(), result: z.null() } } });
const CLEAR = { kind: 'update', id: 'u', name: 'clear' } as const;

it.each<[string, object, number, boolean]>([
  ['that the caller has in this version', { declaredIn: 2 }, minutes(30) - 1, true],
  ['that has waited for 30 minutes', { declaredIn: 2 }, minutes(30), false],
  ['that the caller has only in another version', { declaredIn: 3 }, 0, false],
  ['that this worker has', { declaredIn: 2, name: 'add' }, 0, false],
])('an update %s waits only while a rollout may bring its handler', (_, fields, nowMs, waits) => {
  expect(isUpdateForNewerRelease({ ...CLEAR, ...fields }, WORKFLOW, 0, nowMs)).toBe(waits);
});

it.each([
  [seconds(30) - 1, 'update "clear"'],
  [seconds(30), undefined],
])('after %i ms, a run with an unknown update in its history is handed over for %s', (nowMs, missing) => {
  const waits = [{ command: 'signal', name: 'another release', handover: { sinceMs: 0 } }] as const;

  expect(findMissingUpdate(WORKFLOW, builtRun('running', [marker({ note: CLEAR })], [], { waits }), nowMs)).toBe(
    missing,
  );
});
