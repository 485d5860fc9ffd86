// The handler and workflows that docs/guides/incidents/roll-back.md names. The first release has their bugs.
import { defineHandler, fixedBackoff, success, topic } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow, signalOn, startOn } from 'pulsework/workflow';
import { z } from 'zod';
import { call, effectsOf, importSample, pool, RELEASE, SITE_CONFIG } from './outside.js';

const RIGHT_CENTS = 1_000;
const redelivery = { maxDeliveries: 999, backoff: fixedBackoff(1_000) };
const Price = z.object({ id: z.string(), cents: z.number() });
const priced = topic('priced', { payload: Price });
const onPrice = startOn(priced, { id: ({ payload }) => payload.id });
const signalFrom = (name: string, signal: string) =>
  signalOn(topic<string>(name), { signal, id: ({ payload }) => payload });

function priceOf(id: string): number {
  if (RELEASE !== 'first') return RIGHT_CENTS;
  if (id.startsWith('high')) return 1_900;
  return id.startsWith('low') ? 700 : RIGHT_CENTS;
}

const pricing = defineHandler({
  name: 'pricing',
  source: topic<string>('orders'),
  subscription: 'pricing',
  publishes: [priced],
  handle: ({ payload: id }) => success(priced.message({ id, cents: priceOf(id) }, { key: id })),
});

const settle = defineWorkflow({
  name: 'settle',
  version: 1,
  input: Price,
  triggers: [onPrice],
  async run(flow, { id, cents }) {
    await flow.step('charge', () => call(`charge ${cents}`, id).then(() => cents));
    await flow.step('deliver', () => call('deliver', id), { redelivery });
  },
});

const quote = defineWorkflow({
  name: 'quote',
  version: 1,
  input: Price,
  triggers: [onPrice, signalFrom('approvals', 'approved')],
  async run(flow, { id, cents }) {
    await flow.step('save', () => call(`save ${cents}`, id));
    try {
      await flow.signal('approved');
    } catch (error) {
      // This cleanup has a wait, which a repeated cancellation must not reject.
      if (id.endsWith('sample')) {
        await flow.signal('returned');
        await flow.step('refund', () => call('refund', id));
      }
      throw error;
    }
    await flow.step('offer', () => call(`offer ${cents}`, id));
  },
});

const label = defineWorkflow({
  name: 'label',
  version: 1,
  input: Price,
  idReuse: 'after-end',
  triggers: [onPrice],
  run: (flow, { id, cents }) => flow.step('print', () => call(`print ${cents}`, id)),
});

const checkout = defineWorkflow({
  name: 'checkout',
  version: 1,
  input: Price,
  triggers: [onPrice, signalFrom('payments', 'paid')],
  async run(flow, { id, cents }) {
    await flow.step('reserve', () => call('reserve', id), {
      compensate: { run: () => call('release', id), redelivery },
    });
    await flow.signal('paid');
    await flow.step('charge', () => call(`charge ${cents}`, id));
  },
});

const ingest = defineWorkflow({
  name: 'ingest',
  version: 1,
  input: z.string(),
  triggers: [startOn(topic<string>('documents'), { id: ({ payload }) => payload })],
  async run(flow, id) {
    await flow.step('download', () => call('download', id));
    const text = await flow.step('extract', () => (RELEASE === 'first' ? 'garbled' : 'text'));
    await flow.step('index', () => call(`index ${text}`, id), { redelivery });
  },
});

const bank = {
  charge: (id: string, cents: number) => call(`correct ${cents}`, id),
  refund: (id: string, cents: number) => call(`correct ${-cents}`, id),
  async netCorrection(id: string): Promise<number> {
    const corrections = (await effectsOf(id)).filter((action) => action.startsWith('correct '));
    return corrections.reduce((sum, action) => sum + Number(action.split(' ')[1]), 0);
  },
};
const { CorrectCharge } = await importSample<{ CorrectCharge: new () => { run(): Promise<number> } }>(
  'correct-charge',
  { bank, centsOwed: async () => RIGHT_CENTS },
);

/** Most of these workflows start from the same topic, so a drill selects one with `WORKFLOW`. */
const DEFINITIONS = {
  settle: [settle, CorrectCharge],
  quote: [quote],
  label: [label],
  checkout: [checkout],
  ingest: [ingest],
};
export type PricedWorkflow = keyof typeof DEFINITIONS;

export default defineConfig({
  ...SITE_CONFIG,
  handlers: [pricing],
  workflows: {
    store: postgresWorkflowStore({ pool }),
    definitions: DEFINITIONS[process.env['WORKFLOW'] as PricedWorkflow],
    scanIntervalMs: 500,
  },
});
