// Each order has a quote that is paused during a step, and resumed much later. Two patches follow that step, in a turn
// that issues no command. One is live from the start.
import { z } from 'zod';
import type * as core from '../../../src/index.js';
import type * as workflow from '../../../src/workflow.js';

export interface QuoteDependencies {
  readonly api: typeof core & typeof workflow;
  /** Resolves once this worker's workflows have started. */
  readonly workflows: Promise<workflow.Workflows>;
  readonly hasLatePatch: boolean;
}

export interface Quote {
  readonly hasLivePatch: boolean;
  readonly hasLatePatch: boolean;
}

export function defineQuotes({ api, workflows, hasLatePatch }: QuoteDependencies) {
  const quote = api.defineWorkflow({
    name: 'quote',
    version: 1,
    patches: { current: hasLatePatch ? ['live', 'late'] : ['live'] },
    input: z.number(),
    triggers: [api.startOn(api.topic('orders', { payload: z.number() }), { id: ({ payload }) => String(payload) })],
    async run(flow): Promise<Quote> {
      const accepted = flow.signal('accepted');
      await flow.step('measure', async () => {
        await (await workflows).pause('quote', flow.id);
      });
      const patches = { hasLivePatch: flow.patched('live'), hasLatePatch: hasLatePatch && flow.patched('late') };
      await accepted;
      return patches;
    },
  });
  const resume = api.defineHandler({
    name: 'resume-quote',
    source: api.topic('quote-resumes', { payload: z.number() }),
    subscription: 'quotes',
    async handle({ payload }) {
      const run = (await workflows).handle('quote', String(payload));
      const record = await run.describe();
      const journal = record === undefined ? [] : (await run.history()).journal;
      const isMeasured = journal.some(({ kind }) => kind === 'completed');
      // A kill can interrupt the step after its pause. Only an unpause runs that step again, which then pauses once more.
      const isUnfinished = record !== undefined && record.endedMs === undefined;
      if (isUnfinished && (isMeasured || record.error?.name === 'WorkflowPaused')) {
        await (await workflows).unpause('quote', run.id);
      }
      return isMeasured ? api.success() : api.defer(500);
    },
  });
  return { handlers: [resume], definitions: [quote] };
}
