// The dashboard's API describes the queue of a keyed limit.
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { callApi } from '../../support/dashboard-api.js';
import { WAIT, chargingService, startWithDashboard } from '../charging-service.js';

it('a queued workflow counts only those with its key as ahead, and the key is redacted', async () => {
  const { config } = chargingService();
  const scan = defineWorkflow({
    ...{ name: 'scan', version: 1, input: z.string() },
    limits: { perKey: { key: (account: string) => account, concurrency: 1 } },
    run: (flow) => flow.signal('done'),
  });
  const { board, workflows } = await startWithDashboard({
    ...config,
    workflows: { ...config.workflows, definitions: [scan] },
  });
  for (const [id, input] of ['sk_a', 'sk_b', 'sk_a', 'sk_b', 'sk_a'].entries()) {
    await workflows.start(scan, { id: String(id), input });
  }

  await expect
    .poll(async () => (await callApi(board, 'workflows/related?name=scan&id=4')).body, WAIT)
    .toMatchObject({ queue: { limit: 'the limit of key "[redacted]"', ahead: 1 } });
});
