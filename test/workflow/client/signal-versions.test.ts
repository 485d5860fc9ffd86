// A client checks a signal against every version that it knows, and the version of the run decides.
import { expect, it } from 'vitest';
import { z } from 'zod';
import { main } from '../../support/workflow/deploys.js';
import { oneWorker } from '../../support/workflow/one-worker.js';

const taking = (version: number, go: z.ZodType) => main((flow) => flow.signal('go'), { version, signals: { go } });
const OLD = taking(1, z.number());
const NEW = taking(2, z.string());

it.each([
  ["is received if it fits that version's schema", 7, 'completed'],
  ['is rejected if it fits only the newer schema', 'seven', 'does not match its schema'],
  ['is rejected if it fits no schema', true, 'signal "go": '],
])('a signal for a running workflow of the older version %s', async (_, payload, outcome) => {
  const { fleet, store, start, outcomeOf } = await oneWorker([OLD]);
  await start('main', 'a');
  await fleet.stopWorkers();
  const workflows = await fleet.worker([OLD, NEW], { store });
  const error = await outcomeOf(workflows.signal('main', 'a', 'go', payload, { requireRunning: true }));

  expect(error ?? (await workflows.describe('main', 'a'))?.status).toContain(outcome);
});
