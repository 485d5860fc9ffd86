// Which blocked workflows a worker retries, and when.
import { expect, it, vi } from 'vitest';
import { StrandedWorkflowMonitor } from '../../../../src/workflow/worker/stranded-workflow-monitor.js';
import { builtRun } from '../../../support/workflow/built-runs.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';
import { IGNORED_STALLS, runnableWorkflow, workerParts } from '../../../support/workflow/worker-parts.js';

/** The worker has version 2. Each version has one blocked workflow, with an id such as "v2". */
async function monitorOf(...blockedVersions: number[]) {
  const { store, records } = await memoryRecords();
  for (const version of blockedVersions) {
    await store.restore(builtRun('blocked', [], [], { id: `v${version}`, version, endedMs: undefined }));
  }
  const wake = vi.fn();
  const monitor = new StrandedWorkflowMonitor(
    {
      ...workerParts(records),
      ownNames: [],
      workflowFor: ({ name, version }) => (version === 2 ? runnableWorkflow(name, { version }) : undefined),
      wake,
    },
    IGNORED_STALLS,
  );
  return { monitor, wake };
}

it('a starting worker retries only the blocked workflows whose version it has', async () => {
  const { monitor, wake } = await monitorOf(1, 2);

  await monitor.check();

  expect(wake.mock.calls).toEqual([[{ name: 'job', id: 'v2' }, false]]);
});

it('a worker retries a blocked workflow at its start, and not with every scan', async () => {
  const { monitor, wake } = await monitorOf(2);

  await monitor.check();
  await monitor.check();

  expect(wake).toHaveBeenCalledOnce();
  expect(monitor.takeStartupRetry({ name: 'job', id: 'v2' })).toBe(false);
});
