// A worker that does not register a child workflow may still relay its start.
import { embedded } from 'pulsework/embedded';
import { defineWorkflow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { onEveryStore, type Fleet } from '../../support/workflow/every-store.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';

const leaf = defineWorkflow({ name: 'leaf', version: 1, input: z.number(), run: async (_, n) => n + 1 });
const other = define('other', async () => 0);
const SCANS = { scanIntervalMs: 50 };

/** Runs a parent on a worker that never relays. */
async function resultOfParent(fleet: Fleet, input: unknown): Promise<unknown> {
  const root = define('root', (flow) => flow.child(leaf, input as number).catch(String));
  const store = storeWith(fleet.newStore(), { takeOutgoing: async () => [] });
  const { workflows } = await fleet.worker([root, leaf], { ...SCANS, store });
  return (await workflows.start(root, { id: 'a', input: 0 })).result();
}

onEveryStore('a child starts although every message of the relaying worker is lost', async (fleet) => {
  await fleet.worker([other], { ...SCANS, transport: embedded() });

  expect(await resultOfParent(fleet, 1)).toBe(2);
});

onEveryStore('the parent learns of invalid input although the relaying worker cannot validate it', async (fleet) => {
  await fleet.worker([other], SCANS);

  await expect(resultOfParent(fleet, 'one')).resolves.toContain('does not match the schema');
});
