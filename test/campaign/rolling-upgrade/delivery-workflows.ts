// The part of the application with transactional steps, streams, callbacks, batches, and delayed and replacing starts.
// Each order ends with the effects `insure` and `remind`.
import { z } from 'zod';
import type * as core from '../../../src/index.js';
import type { PostgresQuerier } from '../../../src/postgres.js';
import type * as workflow from '../../../src/workflow.js';
import { SLEEP_MS } from './workload.js';

export interface DeliveryDependencies {
  readonly api: typeof core & typeof workflow;
  readonly effects: core.EffectStore<PostgresQuerier>;
  /** Resolves once this worker's workflows have started. */
  readonly workflows: Promise<workflow.Workflows>;
  readonly record: (order: number, step: string, key: string, tx?: PostgresQuerier) => Promise<void>;
}

const STAGES = ['insured', 'signed', 'mailed'];

export function defineDelivery({ api, effects, workflows, record }: DeliveryDependencies) {
  const topicOf = (name: string) => api.topic(name, { payload: z.number() });
  const signatures = api.topic('signatures', { payload: z.string() });
  const orderId = ({ payload }: { payload: number }) => String(payload);

  const remind = api.defineWorkflow({
    name: 'remind',
    version: 1,
    input: z.object({ order: z.number(), dueMs: z.number() }),
    idReuse: 'after-end',
    run: (flow, { order, dueMs }) =>
      flow.step('remind', async ({ idempotencyKey }) => {
        const isEarly = api.systemClock.now() < dueMs;
        const stages = (await readStages(order)).join();
        const problem = isEarly ? ' too early' : stages === STAGES.join() ? '' : ` after the stages ${stages}`;
        await record(order, `remind${problem}`, idempotencyKey);
      }),
  });

  const deliver = api.defineWorkflow({
    name: 'deliver',
    version: 1,
    input: z.number(),
    signals: { mail: z.number() },
    streams: { stages: z.string() },
    triggers: [
      api.startOn(topicOf('orders'), { id: orderId }),
      api.signalOn(topicOf('mails'), { signal: 'mail', id: orderId }),
      api.resolveOn(topicOf('mails'), { callback: 'first mail', key: orderId }),
    ],
    async run(flow, order) {
      await flow.step('insure', ({ tx }) => record(order, 'insure', '', tx), { effects });
      await flow.step('announce', (step) => step.write('stages', 'insured'));
      const signature = await flow.callback('signature', { payload: z.string() });
      await flow.publish(signatures, signature.token);
      flow.write('stages', await signature.result);
      await flow.step('remind later', () => startReminder(order, api.days(1), 'first'));
      const firstMail = await flow.callback('first mail', { key: flow.id });
      // The second mail comes a deploy or two later.
      const mails = [await firstMail.result, ...(await flow.collect('mail', { maxItems: 2 }))];
      flow.write('stages', mails.every((mail) => mail === order) ? 'mailed' : `mailed to ${mails.join(' ')}`);
      await flow.step('remind sooner', () => startReminder(order, SLEEP_MS, 'second'));
    },
  });

  const sign = api.defineHandler({
    name: 'sign',
    source: signatures,
    subscription: 'sign',
    async handle({ payload: token }) {
      const outcome = await (await workflows).resolve(token, 'signed');
      return outcome === 'gone' ? api.poison('the callback is gone') : api.success();
    },
  });

  async function startReminder(order: number, delayMs: number, eventId: string): Promise<void> {
    const dueMs = api.systemClock.now() + delayMs;
    const options = { id: String(order), startAt: new Date(dueMs), ifRunning: 'replace', eventId } as const;
    await (await workflows).start(remind, { ...options, input: { order, dueMs } });
  }

  async function readStages(order: number): Promise<string[]> {
    let chunks: { source: string; value: unknown }[] = [];
    for await (const event of (await workflows).handle('deliver', String(order)).stream('stages')) {
      chunks = event.kind === 'chunk' ? [...chunks, event] : chunks.filter(({ source }) => source !== event.source);
    }
    return chunks.map(({ value }) => String(value));
  }

  return { handlers: [sign], definitions: [deliver, remind] };
}
