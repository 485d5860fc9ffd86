// A custom workflow store that lacks a member could lose signals or starts, so nothing starts on it.
import { Runtime } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { testFleet } from 'pulsework/testing';
import { WorkflowClient, Workflows, memoryWorkflowStore, type WorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { define } from '../../support/workflow/fleet-tools.js';

const job = define('job', async () => 1);

it.each([
  ...['restore', 'delete', 'readStream', 'trimStream', 'countAhead', 'listExpiredSignals', 'deleteBufferedSignals'].map(
    (member) => ({
      missing: member,
      change: { [member]: { value: undefined } },
    }),
  ),
  { missing: 'changes.watch, changes.announce', change: { changes: { value: undefined } } },
  { missing: 'changes.announce', change: { changes: { value: { watch: () => () => undefined } } } },
])('a worker, a client and a test fleet refuse a store that lacks $missing', async ({ missing, change }) => {
  const runtime = await Runtime.start({ transport: embedded(), handlers: [] });
  onTestFinished(async () => {
    await runtime.close();
  });
  const store: WorkflowStore = Object.defineProperties(memoryWorkflowStore(), change);
  const problem = `lacks ${missing}; implement every member of WorkflowStore`;

  await expect(Workflows.start({ runtime, store, definitions: [job] })).rejects.toThrow(`"store" ${problem}`);
  await expect(WorkflowClient.connect({ runtime, store, contracts: [job] })).rejects.toThrow(`"store" ${problem}`);
  await expect(testFleet({ workflows: { store, definitions: [job] } }, { workflowStore: store })).rejects.toThrow(
    `"workflowStore" ${problem}`,
  );
});
