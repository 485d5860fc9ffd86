// A service whose "batch" workflow starts "scan" children, of which only one runs at a time.
import { consoleLogger } from 'pulsework';
import { defineWorkflow, memoryWorkflowStore, type WorkflowClient } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';

export function queueingWorkflows() {
  const scan = defineWorkflow({
    name: 'scan',
    version: 1,
    input: z.null(),
    limits: { concurrency: 1 },
    run: (flow) => flow.signal('done'),
  });
  const batch = defineWorkflow({
    name: 'batch',
    version: 1,
    input: z.number(),
    run: (flow, count) =>
      flow.all(Array.from({ length: count }, (_, n) => flow.child(scan, null, { id: `page-${n + 1}` }))),
  });
  // Commands reject a store that is called "memory".
  const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  return { workflows: { store, definitions: [scan, batch] }, logger: consoleLogger({ level: 'silent' }) };
}

/** Starts "book" with 22 children, queues "urgent" behind them, and forks "empty" as "empty-2". */
export async function fillQueue(workflows: Pick<WorkflowClient, 'start' | 'list' | 'handle'>): Promise<void> {
  const queued = async () =>
    (await workflows.list({ name: 'scan', limit: 100 })).filter(({ waits }) => waits[0]?.limiter);
  await workflows.start('batch', { id: 'book', input: 22 });
  await expect.poll(queued, { timeout: 60_000 }).toHaveLength(21);
  await workflows.start('scan', { id: 'urgent', input: null });
  await expect.poll(queued, { timeout: 60_000 }).toHaveLength(22);
  await workflows.start('batch', { id: 'empty', input: 0 });
  await workflows.handle('batch', 'empty').result();
  await (await workflows.handle('batch', 'empty').fork({ id: 'empty-2' })).result();
}
