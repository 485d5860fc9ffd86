// Which executions are kept, and for how long.
import { expect, it } from 'vitest';
import { z } from 'zod';
import type { JournalEntry } from '../../../../../src/core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../../../../src/ports/workflow/workflow-store.js';
import type { ExtendedFlow } from '../../../../../src/workflow/define/definition.js';
import { systemGlobalGuard } from '../../../../../src/system/determinism/global-guard.js';
import { Execution } from '../../../../../src/workflow/execution/execution.js';
import type { RunnableWorkflow } from '../../../../../src/workflow/define/runnable-workflow.js';
import { ExecutionCache } from '../../../../../src/workflow/worker/running/execution-cache.js';

const key = (id: string) => ({ name: 'job', id });
const MB = 2 ** 20;
const execution = (bytes: number, entries = 100) => ({ entries, bytes, record: { seed: 's' } }) as unknown as Execution;

it('the execution cache returns a workflow and its write version on the first take(), and nothing on the second', () => {
  const kept = new ExecutionCache();
  const long = execution(MB);
  kept.put(key('1'), long, 7);

  expect(kept.take(key('2'))).toBeUndefined();
  expect(kept.take(key('1'))).toEqual({ execution: long, known: { seed: 's', writeVersion: 7 } });
  expect(kept.take(key('1'))).toBeUndefined();
});

it('the execution cache does not store a workflow with a short and small journal, or over 32 MiB', () => {
  const kept = new ExecutionCache();
  kept.put(key('short'), execution(60_000, 99), 1);
  kept.put(key('huge'), execution(33 * MB), 1);

  expect(kept.take(key('short'))).toBeUndefined();
  expect(kept.take(key('huge'))).toBeUndefined();
});

it('the execution cache evicts the oldest workflow when the cached workflows exceed 32 MiB', () => {
  const kept = new ExecutionCache();
  for (const id of ['1', '2', '3']) kept.put(key(id), execution(15 * MB), 1);
  kept.put(key('2'), execution(15 * MB), 2);

  expect(kept.take(key('1'))).toBeUndefined();
  expect(kept.take(key('2'))?.known.writeVersion).toBe(2);
  expect(kept.take(key('3'))?.known.writeVersion).toBe(1);
});

it("a workflow execution's estimated size in bytes includes its journal entries and step results", async () => {
  const workflow = {
    name: 'job',
    options: { version: 1, input: z.null() },
    method: () => Promise.resolve((flow: ExtendedFlow) => flow.step('work', () => 1)),
  } as unknown as RunnableWorkflow;
  const record = { name: 'job', id: '1', run: 1, seed: 's', input: null, runStartedMs: 0 } as unknown as WorkflowRecord;
  const about = { at: 0, atMs: 0 };
  const journal: readonly JournalEntry[] = [
    { kind: 'command', command: 'step', name: 'work', ...about },
    { kind: 'attempt', attempt: 1, ...about },
    { kind: 'completed', value: 'x'.repeat(10_000), ...about },
  ];
  const long = new Execution(workflow, record, {
    yieldToEventLoop: () => new Promise((resolve) => void setImmediate(resolve)),
    promiseScope: systemGlobalGuard.createPromiseScope,
  });
  await long.replay(journal);

  expect(long.problem).toBeUndefined();
  expect(long.bytes).toBe(3 * 500 + 10_002);
});
