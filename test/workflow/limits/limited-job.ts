// A workflow with limits, and tools that start it and read the order of its runs.
import { seconds } from 'pulsework';
import type { WorkflowTest } from 'pulsework/testing';
import { defineWorkflow, type WorkflowLimits } from 'pulsework/workflow';
import { z } from 'zod';

/** Takes ten seconds in each run, or waits for a signal. */
export const job = (limits: WorkflowLimits<string> | undefined, { runs = 1, waits = false } = {}) =>
  defineWorkflow({
    name: 'job',
    version: 1,
    input: z.string(),
    limits,
    async run(flow, input) {
      await flow.step('begin', () => undefined);
      await (waits ? flow.signal('go') : flow.sleep('work', seconds(10)));
      if (flow.run < runs) await flow.continueAsNew(`other ${input}`);
    },
  });

export async function startAll(test: WorkflowTest, ids: string): Promise<void> {
  for (const id of ids.split(' ')) await test.start('job', { id, input: id });
}

export const begun = (test: WorkflowTest): string => test.runs.map(({ id }) => id).join(' ');
