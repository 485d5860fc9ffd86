// The conformance cases for optional features fail on a store that has the feature, but gets it wrong.
import { expect, it } from 'vitest';
import type { WorkflowStore } from '../../../../../src/ports/workflow/workflow-store.js';
import { PARTIAL_READ_CASES } from '../../../../../src/testing/conformance/workflow-store/workflow-store-partial-read-cases.js';
import { QUERY_AND_RETENTION_CASES } from '../../../../../src/testing/conformance/workflow-store/workflow-store-reading-cases.js';
import { memoryWorkflowStore } from '../../../../../src/workflow.js';
import { closedAfterTest } from '../../../../support/closed-after-test.js';
import { storeWith } from '../../../../support/workflow/store-with.js';

it.each<[string, (inner: WorkflowStore) => Partial<WorkflowStore>]>([
  ['read with since', (inner) => ({ read: (key) => inner.read(key, { since: { journalSeq: 0, inboxSeq: 0 } }) })],
  ['a page of stream batches', () => ({ readStream: async () => [] })],
  ['listExpiredSignals returns', () => ({ listExpiredSignals: async () => [] })],
])('the case "%s ..." rejects a faulty store', async (start, faults) => {
  const inner = closedAfterTest(memoryWorkflowStore());
  await inner.open();
  const { run } = [...PARTIAL_READ_CASES, ...QUERY_AND_RETENTION_CASES].find(({ description }) =>
    description.startsWith(start),
  )!;

  await expect(run(storeWith(inner, faults(inner)))).rejects.toThrow(/expected/i);
});
