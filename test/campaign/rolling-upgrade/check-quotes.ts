// Checks the answers of `flow.patched` in the quotes, whichever release has paused and resumed them.
import type { WorkflowClient } from '../../../src/workflow.js';
import type { Quote } from './quote-workflows.js';

export interface EndedQuote extends Quote {
  readonly order: number;
}

export async function findPausedQuotes(client: WorkflowClient, orders: readonly number[]): Promise<string[]> {
  const records = await Promise.all(orders.map((order) => client.describe('quote', String(order))));
  return orders.flatMap((order, index) => {
    const { status = 'missing', waits = [], error } = records[index] ?? {};
    if (waits.map(({ name }) => name).join() === 'accepted') return [];
    return `quote ${order} has not been resumed: it is ${status}, with ${JSON.stringify({ waits, error })}`;
  });
}

export function endQuotes(client: WorkflowClient, orders: readonly number[]): Promise<readonly EndedQuote[]> {
  const end = async (order: number): Promise<EndedQuote> => {
    const run = client.handle('quote', String(order));
    await run.signal('accepted', null);
    const quote = (await run.result({ timeoutMs: 180_000 })) as Quote;
    return { ...quote, order };
  };
  return Promise.all(orders.map(end));
}

export function checkQuotes(quotes: readonly EndedQuote[]): string[] {
  return quotes.flatMap(({ order, hasLivePatch, hasLatePatch }) => [
    ...(hasLatePatch ? [`quote ${order} took a patch that it had passed`] : []),
    ...(hasLivePatch ? [] : [`quote ${order} skipped a live patch`]),
  ]);
}
