// Gives a child workflow a deadline. A late child is cancelled, and the parent continues.
import { Signal, Workflow, WorkflowError, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';

const Verdict = z.enum(['approved', 'rejected']);

@Workflow('review', { version: 1, input: z.string() })
export class Review {
  #verdict: z.output<typeof Verdict> | undefined;

  @Signal(Verdict)
  decide(verdict: z.output<typeof Verdict>): void {
    this.#verdict ??= verdict;
  }

  async run(flow: ExtendedFlow<Review>, document: string): Promise<string> {
    await flow.condition('decided', () => this.#verdict !== undefined);
    return `${document} was ${this.#verdict}`;
  }
}

const Input = z.object({ document: z.string(), deadlineMs: z.number() });

@Workflow('submission', { version: 1, input: Input })
export class Submission {
  async run(flow: ExtendedFlow<Submission>, { document, deadlineMs }: z.output<typeof Input>): Promise<string> {
    try {
      return await flow.scope('review', () => flow.child(Review, document, { id: document }), {
        timeoutMs: deadlineMs,
      });
    } catch (error) {
      if (error instanceof WorkflowError && error.code === 'WORKFLOW_TIMED_OUT') return `${document} was not reviewed`;
      throw error;
    }
  }
}
