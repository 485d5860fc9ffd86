// A worker skips an inbox read only if no event can have been missed.
import { postgresWorkflowStore } from 'pulsework/postgres';
import { expect } from 'vitest';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { isPostgresRun, onEveryStore } from '../../support/workflow/every-store.js';
import { NO_SCANS, define } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const START = { id: 'a', input: 0 };

if (isPostgresRun()) {
  test('a workflow whose steps return immediately completes without querying the store for incoming events', async ({
    postgres: { pool, schema },
  }) => {
    const fleet = new VirtualFleet(() => postgresWorkflowStore({ pool, schema }));
    const job = define('job', async (flow) => (await flow.step('one', () => 1)) + (await flow.step('two', () => 2)));
    const inner = fleet.newStore();
    let reads = 0;
    const changes = { watch: () => () => undefined, announce: () => undefined };
    const store = storeWith(inner, { changes, inbox: (...args) => (reads++, inner.inbox(...args)) });
    const workflows = await fleet.worker([job], { store });
    await fleet.advanceBy(0);
    const handle = await workflows.start(job, START);
    await fleet.advanceBy(0);

    expect(await handle.describe()).toMatchObject({ result: 3 });
    expect(reads).toBe(0);
    await fleet.stopWorkers();
  });
}

for (const moment of ['before the write', 'after the write', 'during the step']) {
  onEveryStore(`a cancellation ${moment} prevents the next step`, async (fleet) => {
    const inner = fleet.newStore();
    const cancelElsewhere = () =>
      inner.append({ name: 'job', id: 'a' }, { kind: 'cancel', eventId: 'c' }, { nowMs: Date.now(), keepMs: 0 });
    let hasContinued = false;
    const job = define('job', async (flow) => {
      await flow.step('first', async () => moment === 'during the step' && (await cancelElsewhere()));
      await flow.step('second', () => (hasContinued = true));
    });
    const store = storeWith(inner, {
      async write(key, write) {
        if (moment === 'before the write') await cancelElsewhere();
        const answer = await inner.write(key, write);
        if (moment === 'after the write') await workflows.cancel(job, 'a');
        return answer;
      },
    });
    const { workflows } = await fleet.worker([job], { ...NO_SCANS, store });

    await expect((await workflows.start(job, START)).result()).rejects.toMatchObject({ code: 'WORKFLOW_CANCELLED' });
    expect(hasContinued).toBe(false);
  });
}
