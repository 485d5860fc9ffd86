// A support agent. Each model call and each tool call is a step, and a person approves refunds.
import { APICallError, streamText, tool, type JSONValue, type LanguageModel, type ModelMessage } from 'ai';
import { days, poison } from 'pulsework';
import { defineWorkflow, workflowContract, type ExtendedFlow, type ExtendedStep } from 'pulsework/workflow';
import { z } from 'zod';

const MAX_TURNS = 10;

export const support = workflowContract({
  name: 'support',
  version: 1,
  input: z.string(),
  streams: { tokens: z.string() },
});

const Refund = z.object({ orderId: z.string(), cents: z.int().positive() });
export type Refund = z.infer<typeof Refund>;

export interface Services {
  readonly model: LanguageModel;
  findOrder(orderId: string): Promise<JSONValue>;
  askForApproval(refund: Refund, token: string): Promise<void>;
  /** A real service looks for this refund first, because providers forget keys. See docs/guides/workflows/payments.md. */
  refund(refund: Refund, idempotencyKey: string): Promise<void>;
}

/** The tools have no `execute`, so the model call returns their calls to the workflow. */
const tools = {
  findOrder: tool({
    description: 'Look up an order',
    inputSchema: z.object({ orderId: z.string() }),
    outputSchema: z.json(),
  }),
  refund: tool({
    description: 'Refund an order, if a colleague approves',
    inputSchema: Refund,
    outputSchema: z.string(),
  }),
};

export function supportAgent(services: Services) {
  return defineWorkflow({
    ...support,
    async run(flow, question) {
      const messages: ModelMessage[] = [{ role: 'user', content: question }];
      let text = '';
      for (let turn = 0; turn < MAX_TURNS; turn++) {
        const reply = await flow.step('ask the model', (step) => askModel(services.model, messages, step));
        text += reply.text;
        if (reply.isFinal) return text;
        messages.push(...reply.messages);
        for (const { toolCallId, toolName, input } of reply.calls) {
          const value = await (toolName === 'refund'
            ? refundIfApproved(flow, services, input)
            : flow.step('find the order', () => services.findOrder(input.orderId)));
          const output = { type: 'json', value } as const;
          messages.push({ role: 'tool', content: [{ type: 'tool-result', toolCallId, toolName, output }] });
        }
      }
      throw new Error(`the model gave no answer in ${MAX_TURNS} turns`);
    },
  });
}

async function askModel(model: LanguageModel, messages: ModelMessage[], step: ExtendedStep<typeof support>) {
  // The step retries and logs a failed call, so the `ai` package does neither.
  const reply = streamText({
    model,
    messages,
    tools,
    abortSignal: step.signal,
    maxRetries: 0,
    onError: () => undefined,
  });
  for await (const part of reply.stream) {
    if (part.type === 'text-delta') await step.write('tokens', part.text);
    if (part.type !== 'error') continue;
    const { error } = part;
    if (APICallError.isInstance(error) && !error.isRetryable) return poison(error);
    throw new Error('the model call failed', { cause: error });
  }
  step.signal.throwIfAborted();
  const reason = await reply.finishReason;
  // The same request would be cut off again.
  if (reason === 'length' || reason === 'content-filter') {
    return poison(`the reply of the model was cut off: ${reason}`);
  }
  if (reason !== 'stop' && reason !== 'tool-calls') throw new Error('the reply of the model is incomplete');
  return {
    text: await reply.text,
    messages: (await reply.finalStep).response.messages,
    calls: await reply.staticToolCalls,
    isFinal: (await reply.toolCalls).length === 0,
  };
}

async function refundIfApproved(flow: ExtendedFlow<typeof support>, services: Services, refund: Refund) {
  const payload = z.object({ approved: z.boolean() });
  const { token, result } = await flow.callback('approval', { payload, timeoutMs: days(2) });
  await flow.step('ask for approval', () => services.askForApproval(refund, token));
  if ((await result)?.approved !== true) return 'declined';
  // No compensation, because a cancelled or failed chat would then take back a refund that a colleague has approved.
  await flow.step('refund', ({ idempotencyKey }) => services.refund(refund, idempotencyKey), { onExhausted: 'hold' });
  return 'refunded';
}
