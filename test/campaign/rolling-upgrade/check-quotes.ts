// Checks the answers of `flow.patched` in the quotes, whichever release has paused and resumed them.
import type { WorkflowClient } from '../../../src/workflow.js';
import { skippedByRelease, type Quote } from './quote-workflows.js';

export interface EndedQuote extends Quote {
  readonly order: number;
  readonly wasSkippedByRelease: boolean;
}

export async function findPausedQuotes(client: WorkflowClient, orders: readonly number[]): Promise<string[]> {
  const records = await Promise.all(orders.map((order) => client.describe('quote', String(order))));
  return orders.flatMap((order, index) => {
    const { status = 'missing', waits = [], error } = records[index] ?? {};
    if (waits.map(({ name }) => name).join() === 'accepted') return [];
    return `quote ${order} has not been resumed: it is ${status}, with ${JSON.stringify({ waits, error })}`;
  });
}

/** @param told the lines that the workers have printed */
export function endQuotes(
  client: WorkflowClient,
  orders: readonly number[],
  told: readonly string[],
): Promise<readonly EndedQuote[]> {
  const end = async (order: number): Promise<EndedQuote> => {
    const run = client.handle('quote', String(order));
    await run.signal('accepted', null);
    const quote = (await run.result({ timeoutMs: 180_000 })) as Quote;
    return { ...quote, order, wasSkippedByRelease: told.includes(skippedByRelease(order)) };
  };
  return Promise.all(orders.map(end));
}

/** @param hasKills a killed worker may have given an answer that it never stored */
export function checkQuotes(quotes: readonly EndedQuote[], hasKills: boolean, releaseSkipsPatches: boolean): string[] {
  const violations = quotes.flatMap(
    ({ order, wasPausedByRelease, wasSkippedByRelease, hasLivePatch, hasLatePatch }) => [
      ...(hasLatePatch ? [`quote ${order} took a patch that it had passed`] : []),
      ...(hasLivePatch && wasSkippedByRelease && !hasKills ? [`quote ${order} changed its answer`] : []),
      ...(!hasLivePatch && !(releaseSkipsPatches && (wasPausedByRelease || wasSkippedByRelease))
        ? [`quote ${order} skipped a live patch`]
        : []),
    ],
  );
  if (!quotes.some(({ hasLivePatch }) => hasLivePatch)) violations.push('no quote has taken the live patch');
  if (releaseSkipsPatches && !quotes.some((quote) => !quote.wasPausedByRelease && quote.wasSkippedByRelease)) {
    violations.push('the release has resumed no quote that the checkout had paused');
  }
  return violations;
}
