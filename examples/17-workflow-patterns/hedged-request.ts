// Asks a second provider if the first one is slow, and stops the request that loses.
import { Workflow, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';

export interface Rates {
  quote(provider: 'primary' | 'backup', signal: AbortSignal): Promise<number>;
}

const Input = z.object({ hedgeAfterMs: z.number() });

@Workflow('hedged-quote', { version: 1, input: Input })
export class HedgedQuote {
  constructor(private readonly rates: Rates) {}

  async run(flow: ExtendedFlow<HedgedQuote>, { hedgeAfterMs }: z.output<typeof Input>) {
    const ask = (provider: 'primary' | 'backup') =>
      flow.step(`ask ${provider}`, ({ signal }) => this.rates.quote(provider, signal));
    // The scope that loses the race is cancelled, which aborts the signal of its step.
    const { winner, value } = await flow.race({
      primary: flow.scope('primary', () => ask('primary')),
      backup: flow.scope('backup', async () => {
        await flow.sleep('hedge delay', hedgeAfterMs);
        return ask('backup');
      }),
    });
    return { provider: winner, cents: value };
  }
}
