// The dashboard's list and its run page show the same requests, also from an inbox that the store must search.
import { expect } from 'vitest';
import { runFactsOf } from '../../src/tools/dashboard/routes/run-facts.js';
import { listWorkflowRows } from '../../src/tools/dashboard/routes/workflow-list.js';
import { requireWorkflowRecord } from '../../src/tools/operations/workflows/actions.js';
import { WorkflowOperations } from '../../src/tools/operations/workflows/workflow-operations.js';
import { onEveryStore } from '../support/workflow/every-store.js';
import { define } from '../support/workflow/fleet-tools.js';

const job = define('job', (flow) => flow.signal('go'));

for (const signalCount of [0, 5]) {
  onEveryStore(`a row and a run page show the requests behind ${signalCount} large signals`, async (fleet) => {
    const { runtime, workflows } = await fleet.worker([job]);
    const operations = new WorkflowOperations(runtime);
    const handle = await workflows.start('job', { id: 'a', input: null });
    await fleet.waitsFor(handle, 'go');
    // Each request then stays in the inbox.
    await workflows.pauseType('job');
    await workflows.pause('job', 'a');
    for (let count = 0; count < signalCount; count++) await handle.signal('later', 'x'.repeat(300_000));
    const read = async () => [
      (await listWorkflowRows(operations, { name: 'job', limit: 1 })).rows[0],
      await runFactsOf(operations, await requireWorkflowRecord(handle)),
    ];
    const paused = { isPaused: true, hasPendingResume: false, cancellation: undefined };
    expect(await read()).toMatchObject([paused, paused]);

    await handle.cancel();

    const cancelled = { ...paused, cancellation: 'unread' };
    expect(await read()).toMatchObject([cancelled, cancelled]);

    await workflows.unpause('job', 'a');

    const unpaused = { isPaused: false, hasPendingResume: false };
    expect(await read()).toMatchObject([unpaused, unpaused]);
  });
}
