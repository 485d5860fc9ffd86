// The mock model of the `ai` package, with a script for one conversation. It needs no account and no network.
import { MockLanguageModelV3 } from 'ai/test';

type StreamResult = Awaited<ReturnType<MockLanguageModelV3['doStream']>>;
type Part = StreamResult['stream'] extends ReadableStream<infer Each> ? Each : never;

interface Turn {
  readonly text: string;
  readonly call?: { readonly toolName: string; readonly input: object };
}

const USAGE = {
  inputTokens: { total: undefined, noCache: undefined, cacheRead: undefined, cacheWrite: undefined },
  outputTokens: { total: undefined, text: undefined, reasoning: undefined },
};

/** @param say receives each word before it is sent, and may delay it, replace it or fail */
export function scriptedModel(say: (word: string) => string | Promise<string> = (word) => word): MockLanguageModelV3 {
  async function* partsOf({ text, call }: Turn): AsyncGenerator<Part> {
    yield { type: 'text-start', id: 'text' };
    for (const word of text.split(/(?<= )/)) yield { type: 'text-delta', id: 'text', delta: await say(word) };
    yield { type: 'text-end', id: 'text' };
    if (call) yield { type: 'tool-call', ...call, toolCallId: call.toolName, input: JSON.stringify(call.input) };
    yield { type: 'finish', finishReason: { unified: call ? 'tool-calls' : 'stop', raw: undefined }, usage: USAGE };
  }
  return new MockLanguageModelV3({
    async doStream({ prompt }) {
      const results = prompt.flatMap(({ role, content }) => (role === 'tool' ? JSON.stringify(content) : []));
      return { stream: ReadableStream.from(partsOf(nextTurn(results))) };
    },
  });
}

function nextTurn([order, refund]: readonly string[]): Turn {
  if (order === undefined) {
    return { text: 'Let me look up your order. ', call: { toolName: 'findOrder', input: { orderId: 'A-1' } } };
  }
  if (refund === undefined) {
    return {
      text: 'The lamp cost 42 euros, and I will ask a colleague to approve a refund. ',
      call: { toolName: 'refund', input: { orderId: 'A-1', cents: 4200 } },
    };
  }
  return { text: refund.includes('refunded') ? 'The money is on its way.' : 'Sorry, it was not approved.' };
}
