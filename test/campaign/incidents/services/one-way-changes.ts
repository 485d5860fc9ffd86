// The changes in the table of docs/guides/incidents/roll-back.md that the previous release cannot take over. `CHANGES` lists
// those of the deployed release.
import { aesGcmCodec, defineHandler, success, topic, type Plugin } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow, signalOn, startOn, WorkflowsRef, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';
import { call, pool, SITE_CONFIG } from './outside.js';

export type Change =
  | 'result'
  | 'listed-patch'
  | 'step'
  | 'update'
  | 'field'
  | 'subscription'
  | 'event-type'
  | 'plugin'
  | 'key';

const isFixed = process.env['RELEASE'] === 'fixed';
const has = (change: Change): boolean => (process.env['CHANGES'] ?? '').split(',').includes(change);
const Order = z.object({ id: z.string() });
type Order = z.infer<typeof Order> & { currency?: string };

/** A workflow that its own topic starts, and that its topic of approvals signals. */
function approvalWorkflow(name: Change, run: (flow: ExtendedFlow, order: Order) => Promise<void>, options = {}) {
  const triggers = [
    startOn(topic<Order>(`${name}-orders`), { id: ({ payload }) => payload.id }),
    signalOn(topic<string>(`${name}-approvals`), { signal: 'approved', id: ({ payload }) => payload }),
  ];
  return defineWorkflow({ name, version: 1, input: Order, triggers, run, ...options });
}

async function chargeOnApproval(flow: ExtendedFlow, amount: () => string = () => '30'): Promise<void> {
  await flow.step('ask', () => call('ask', flow.id));
  await flow.signal('approved');
  await flow.step('charge', () => call(`charge ${amount()}`, flow.id));
}

const check = (flow: ExtendedFlow) => flow.step('check', () => call('check', flow.id));

const definitions = [
  approvalWorkflow('result', async (flow) => {
    const fee = await flow.step('fee', () => (has('result') ? { cents: 30 } : 30));
    await chargeOnApproval(flow, () => String(has('result') && typeof fee === 'object' ? fee.cents : Number(fee)));
  }),
  approvalWorkflow(
    'listed-patch',
    async (flow) => {
      if (has('listed-patch') && flow.patched('listed')) await check(flow);
      await chargeOnApproval(flow);
    },
    has('listed-patch') ? { patches: { current: ['listed'] } } : {},
  ),
  approvalWorkflow(
    'step',
    async (flow) => {
      if (has('step') && (!isFixed || flow.patched('check'))) await check(flow);
      await chargeOnApproval(flow);
    },
    isFixed ? { patches: { current: ['check'] } } : {},
  ),
  approvalWorkflow(
    'update',
    async (flow) => {
      if (has('update')) flow.onUpdate('amend', () => flow.step('amend', () => call('amend', flow.id)));
      await chargeOnApproval(flow);
    },
    has('update') ? { updates: { amend: { input: z.null() } } } : {},
  ),
  approvalWorkflow(
    'field',
    (flow, order) => chargeOnApproval(flow, () => `30 ${has('field') ? order.currency : 'EUR'}`),
    has('field') ? { input: Order.extend({ currency: z.string().default('EUR') }) } : {},
  ),
  approvalWorkflow('key', (flow) => chargeOnApproval(flow)),
];

const workflows = new WorkflowsRef();
const amendments = defineHandler({
  name: 'amendments',
  source: topic<string>('amendments'),
  subscription: 'amendments',
  async handle({ payload }) {
    await (await workflows.get()).update('update', payload, 'amend', null, { updateId: payload });
    return success();
  },
});

const mailer = defineHandler({
  name: 'mailer',
  source: topic<string>('mails'),
  subscription: has('subscription') ? 'mail-service' : 'mailer',
  initialPosition: 'latest',
  handle: ({ payload }) => call('mail', payload).then(() => success()),
});

const events = topic<{ type: string; id: string }>('events');
const eventRoutes = ['paid', ...(has('event-type') ? ['refunded'] : [])].map((type) =>
  defineHandler({
    name: 'bookkeeping',
    source: events,
    subscription: 'bookkeeping',
    when: { type },
    handle: ({ payload }) => call(`book ${type}`, payload.id).then(() => success()),
  }),
);

/** The producer sends the JSON in Base64, as a JSON string. */
const base64: Plugin = {
  name: 'base64',
  onReceive: ({ message: { payload, properties } }) =>
    payload !== null && properties['encoding'] === 'base64'
      ? Buffer.from(JSON.parse(Buffer.from(payload).toString()) as string, 'base64')
      : undefined,
};

const archive = defineHandler({
  name: 'archive',
  source: topic('files', { payload: Order }),
  subscription: 'archive',
  handle: ({ payload }) => call('archive', payload.id).then(() => success()),
});

const keyOf = (byte: number): string => Buffer.alloc(32, byte).toString('base64');

export default defineConfig({
  ...SITE_CONFIG,
  handlers: [amendments, mailer, ...eventRoutes, archive],
  references: [workflows],
  plugins: has('plugin') ? [base64] : [],
  workflowCodec: has('key')
    ? aesGcmCodec({ keys: { k1: keyOf(1), k2: keyOf(2) }, encryptWith: 'k2' })
    : aesGcmCodec({ keys: { k1: keyOf(1) }, encryptWith: 'k1' }),
  workflows: { store: postgresWorkflowStore({ pool }), definitions, scanIntervalMs: 500 },
});
