// What a worker logs when it cannot count workflows for its gauges.
import { expect, it, vi } from 'vitest';
import { FakeClock } from '../../../../src/testing.js';
import { WorkflowCountPoller } from '../../../../src/workflow/worker/workflow-count-poller.js';
import { memoryRecords, storeIsDown } from '../../../support/workflow/memory-records.js';
import { SILENT_LOGGER, telemetryWith } from '../../../support/workflow/worker-parts.js';

it.each([
  ['is logged while the worker runs', false, 1],
  ['is not logged after the worker has closed the store', true, 0],
])('a count that fails %s', async (_, isClosed, warningCount) => {
  const clock = new FakeClock();
  const warn = vi.fn();
  const { records } = await memoryRecords();
  const poller = new WorkflowCountPoller({
    clock,
    records: records.through(storeIsDown),
    logger: { ...SILENT_LOGGER, warn },
    names: ['order'],
    telemetry: telemetryWith({ onWorkflowCounts: () => undefined }),
    isTypePaused: () => false,
  });

  poller.refreshIfDue();
  if (isClosed) poller.close();
  await clock.advanceBy(0);

  expect(warn).toHaveBeenCalledTimes(warningCount);
});
