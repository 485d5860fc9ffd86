// One declaration types a workflow's streams in steps, workflow code and readers. Checked by `tsc`, never run.
import {
  defineWorkflow,
  workflowContract,
  type ExtendedFlow,
  type ExtendedStep,
  type RunningStep,
  type StreamEvent,
  type WorkflowClient,
} from 'pulsework/workflow';
import { expectTypeOf } from 'vitest';
import { z } from 'zod';

declare const client: WorkflowClient;
declare function plainStep(step: RunningStep): Promise<number>;
declare function streamingStep(step: ExtendedStep<typeof contract>): Promise<number>;
declare function anyWorkflowHelper(flow: ExtendedFlow): Promise<void>;

const streams = { tokens: z.string(), sizes: z.string().transform((text) => text.length) };
const contract = workflowContract({ name: 'answer', version: 1, input: z.null(), streams });

const answer = defineWorkflow({
  ...contract,
  async run(flow) {
    flow.write('tokens', 'a');
    // @ts-expect-error the chunk has the wrong type
    flow.write('tokens', 1);
    await flow.step('generate', (step) => step.write('sizes', 'a'));
    // @ts-expect-error the stream is not declared
    await flow.step('generate', (step) => step.write('size', 'a'));
    await flow.map('generate', ['a'], (item, step) => step.write('tokens', item));
    expectTypeOf(await flow.step('plain', plainStep)).toEqualTypeOf<number>();
    expectTypeOf(await flow.step('streaming', streamingStep)).toEqualTypeOf<number>();
    await anyWorkflowHelper(flow);
  },
});

expectTypeOf(client.handle(answer, '1').stream('sizes')).toEqualTypeOf<AsyncIterableIterator<StreamEvent<number>>>();
expectTypeOf(client.handle(contract, '1').stream('tokens')).toEqualTypeOf<AsyncIterableIterator<StreamEvent<string>>>();
expectTypeOf(client.handle('answer', '1').stream('any')).toEqualTypeOf<AsyncIterableIterator<StreamEvent>>();
// @ts-expect-error the stream is not declared
client.handle(contract, '1').stream('token');
