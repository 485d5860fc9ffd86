// Calls that cannot revive a failed workflow say so.
import { expect } from 'vitest';
import { onEveryStore } from '../../support/workflow/every-store.js';
import { define } from '../../support/workflow/fleet-tools.js';

onEveryStore('start() and resume() warn about a failed workflow, but not about a completed one', async (fleet) => {
  const job = define('job', (flow) =>
    flow.step('work', () => (flow.id === 'failed' ? Promise.reject(new Error('no')) : Promise.resolve(1)), {
      redelivery: { maxDeliveries: 1 },
    }),
  );
  const { workflows } = await fleet.worker([job]);
  for (const id of ['completed', 'failed']) {
    const handle = await workflows.start(job, { id, input: 0 });
    await Promise.allSettled([handle.result()]);
    await workflows.start(job, { id, input: 0 });
    await expect(workflows.resume(job, id)).rejects.toThrow(`has already ended (${id})`);
    expect(await handle.describe()).toMatchObject({ status: id, run: 1 });
  }

  expect(fleet.logs.filter((line) => line.includes('no effect'))).toEqual([
    'start() has no effect on a failed workflow; use retry()',
  ]);
});
