// An insurer's claims service. The deploys in insurer-round.ts edit this text.
import {
  days,
  defineHandler,
  fixedBackoff,
  idempotent,
  minutes,
  retry,
  success,
  topic,
  type Delivery,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import type { PulseworkConfig } from 'pulsework/operations';
import * as wf from 'pulsework/workflow';
import { z } from 'zod';
import type { World } from './world.js';

const Claim = z.object({
  claimId: z.string(),
  policyId: z.string(),
  kind: z.enum(['motor', 'home', 'travel']),
  amountCents: z.number(),
  broker: z.string().nullable(),
  currency: z.string().default('EUR'),
});
const Upload = z.object({ claimId: z.string(), documentId: z.string(), pages: z.number() });
const Premium = z.object({ paymentId: z.string(), policyId: z.string(), cents: z.number() });
const Issued = z.object({ type: z.literal('issued'), policyId: z.string(), holder: z.string() });
const Lapsed = z.object({ type: z.literal('lapsed'), policyId: z.string() });
const Reminder = z.object({ policyId: z.string(), template: z.string() });
const Settled = z.object({ claimId: z.string(), paidCents: z.number() });

const filed = topic('claims-filed', { payload: Claim });
const uploads = topic('documents', { payload: Upload });
const premiums = topic('premiums', { payload: Premium });
const policies = topic('policy-events', { payload: z.discriminatedUnion('type', [Issued, Lapsed]) });
const reminders = topic('reminders', { payload: Reminder });
const screenings = topic('screenings', { payload: z.string() });
const settled = topic('claims-settled', { payload: Settled });

function workflows(world: World) {
  const assessment = wf.defineWorkflow({
    name: 'assessment',
    version: 1,
    input: z.object({ claimId: z.string(), claimedCents: z.number() }),
    async run(flow, job) {
      const visit = await flow.step('book-visit', () => ({ assessor: `assessor-${job.claimId}`, leadMinutes: 12 }));
      await flow.sleep('until-visit', minutes(visit.leadMinutes));
      await flow.step('report', () => world.record('report', [job.claimId, visit.assessor]));
      return { damageCents: job.claimedCents - 1_000 };
    },
  });

  const survey = wf.defineWorkflow({
    name: 'survey',
    version: 1,
    input: z.string(),
    async run(flow, claimId) {
      await flow.sleep('settle-in', minutes(15));
      await flow.step('ask', () => world.record('survey', [claimId]));
    },
  });

  const claim = wf.defineWorkflow({
    name: 'claim',
    version: 1,
    input: Claim,
    signals: { uploaded: Upload, decided: z.object({ verdict: z.enum(['accept', 'decline']), by: z.string() }) },
    publishes: [settled, screenings],
    triggers: [
      wf.startOn(filed, { id: ({ payload }) => payload.claimId }),
      wf.signalOn(uploads, { signal: 'uploaded', id: (upload) => upload.payload.claimId }),
    ],
    async run(flow, input) {
      const { claimId } = input;
      const reference = flow.uuid();
      const cover = await flow.step('load-cover', () => ({ excessCents: 5_000, tier: 'gold', iban: `DE-${claimId}` }));
      await flow.step('reserve', () => (world.record('reserve', [claimId], reference), `R-${claimId}`), {
        compensate: (reserveId) => world.record('release', [reserveId]),
      });
      const upload = await flow.signal('uploaded', { timeoutMs: minutes(30) });
      if (upload === undefined) throw flow.failure('no documents');
      await flow.step('screen', { topic: screenings, input: claimId, result: z.string() }, { timeoutMs: minutes(20) });
      let damageCents = input.amountCents;
      if (input.amountCents > 50_000) {
        const assessed = await flow.child(assessment, { claimId, claimedCents: input.amountCents });
        damageCents = assessed.damageCents;
      }
      const decision = await flow.signal('decided');
      if (decision.verdict === 'decline') throw flow.failure('declined');
      await flow.sleep('cooling-off', minutes(10));
      const paidCents = damageCents - (cover.tier === 'gold' ? cover.excessCents / 2 : cover.excessCents);
      await flow.step('pay', () =>
        world.record('pay', [cover.iban, paidCents, input.currency, decision.by], reference),
      );
      await flow.publish(settled, { claimId, paidCents });
      await flow.startChild(survey, claimId);
    },
  });

  const instalments = wf.defineWorkflow({
    name: 'instalments',
    version: 1,
    input: z.object({ policyId: z.string(), period: z.number() }),
    async run(flow, plan): Promise<void> {
      await flow.step('collect', () => world.record('collect', [plan.policyId, plan.period]));
      await flow.sleep('period', minutes(25));
      if (plan.period < 3) return flow.continueAsNew({ policyId: plan.policyId, period: plan.period + 1 });
    },
  });

  const bordereau = wf.defineWorkflow({
    name: 'bordereau',
    version: 1,
    input: z.string(),
    async run(flow, reinsurer) {
      const time = wf.scheduledTime(flow);
      await flow.step('send', () => world.record('bordereau', [reinsurer, time]));
    },
  });

  return {
    store: wf.memoryWorkflowStore(),
    definitions: [claim, assessment, survey, instalments, bordereau],
    schedules: [{ workflow: bordereau, id: 'reinsurer', cron: '36 * * * *', timeZone: 'UTC', input: 'munich' }],
  };
}

export function release(world: World): PulseworkConfig {
  const once = idempotent(premiums, {
    key: ({ payload }) => payload.paymentId,
    scope: 'premiums',
    store: world.idempotency,
    ttlMs: days(7),
  });

  @Handler({ subscription: 'ledger' })
  class Ledger {
    @Subscribe(premiums, { idempotent: once, concurrency: 8 })
    book({ payload }: Delivery<z.infer<typeof Premium>>) {
      world.record('premium', [payload.policyId, payload.cents]);
      return success();
    }
  }

  const register = {
    name: 'register',
    source: policies,
    subscription: 'register',
    type: 'key-shared',
    ordering: 'key',
  } as const;
  const issue = defineHandler({
    ...register,
    when: { type: 'issued' },
    handle({ payload }) {
      world.record('issue', [payload.policyId, payload.holder]);
      return success(
        reminders.message({ policyId: payload.policyId, template: 'welcome' }, { deliverAfterMs: minutes(20) }),
      );
    },
  });
  const lapse = defineHandler({
    ...register,
    when: { type: 'lapsed' },
    handle: ({ payload }) => (world.record('lapse', [payload.policyId]), success()),
  });
  const remind = defineHandler({
    name: 'remind',
    source: reminders,
    subscription: 'letters',
    handle: ({ payload }) => (world.record('letter', [payload.policyId, payload.template]), success()),
  });
  const archive = defineHandler({
    name: 'archive',
    source: uploads,
    subscription: 'archive',
    retryTopic: true,
    redelivery: { maxDeliveries: 8, backoff: fixedBackoff(minutes(3)) },
    handle({ payload }) {
      if (!world.isReady(payload.documentId, minutes(8))) return retry('the virus scan is not finished');
      world.record('archive', [payload.documentId, payload.pages]);
      return success();
    },
  });
  const screen = defineHandler({
    name: 'screen',
    source: screenings,
    subscription: 'fraud',
    publishes: [wf.workflowEvents('claim')],
    handle: (delivery) => wf.stepResult(delivery, 'clear'),
  });

  return { handlers: [Ledger, issue, lapse, remind, archive, screen], workflows: workflows(world) };
}
