// Sagas that fail and refund until an operator repairs them.
import { z } from 'zod';
import type * as core from '../../../src/index.js';
import type * as workflow from '../../../src/workflow.js';
import type { SagaLedger } from './saga-ledger.js';

/** In the last two plans, a scope refunds the card. It fails again for a declined card, but not after the bug's fix. */
const PLAN = z.enum(['plain', 'stuck-refund', 'declined-card', 'scope-bug']);
export type Plan = z.infer<typeof PLAN>;
export const SAGA = { name: 'saga', version: 1, input: PLAN } as const;

const WRONG_ADDRESS = 'the address is wrong';
const CLOSED_ACCOUNT = 'the account is closed';
const EXPECTED_ERRORS = [
  { message: 'workflow step failed', reason: WRONG_ADDRESS, plans: PLAN.options },
  {
    message: 'workflow is stuck: a compensation failed permanently; fix the cause, then call resume()',
    reason: CLOSED_ACCOUNT,
    plans: ['stuck-refund'],
  },
  {
    message: 'workflow is blocked: its code is invalid or does not match its history; deploy corrected code',
    reason: undefined,
    plans: ['scope-bug'],
  },
];

export function defineSaga(api: typeof core & typeof workflow, ledger: SagaLedger, hasScopeBug: boolean) {
  return api.defineWorkflow({
    ...SAGA,
    async run(flow, plan) {
      const charge = (step: string) =>
        flow.step(step, ({ idempotencyKey }) => ledger.charge(flow.id, idempotencyKey), {
          async compensate(chargeKey, { idempotencyKey }) {
            if (plan === 'stuck-refund' && !(await ledger.isCorrected(flow.id))) return api.poison(CLOSED_ACCOUNT);
            return ledger.refund(flow.id, idempotencyKey, chargeKey);
          },
        });
      const chargeCard = async () => {
        const chargeKey = await charge('card');
        if (plan === 'declined-card' || hasScopeBug) throw new Error('the card is not accepted');
        return chargeKey;
      };
      const hasScope = plan === 'declined-card' || plan === 'scope-bug';
      const chargeKey = await (hasScope ? flow.scope('pay', chargeCard).catch(() => charge('debit')) : charge('debit'));
      await flow.step('check address', async () => (await ledger.isCorrected(flow.id)) || api.poison(WRONG_ADDRESS));
      await flow.signal('packed');
      await flow.signal('collected');
      await flow.step('ship', ({ idempotencyKey }) => ledger.ship(flow.id, idempotencyKey, chargeKey));
    },
  });
}

/** @param line an error line that a worker has printed */
export function isExpectedSagaError(line: string): boolean {
  return EXPECTED_ERRORS.some(({ message, reason, plans }) => {
    const start = `error ${message} `;
    if (!line.startsWith(`${start}{`)) return false;
    const fields = JSON.parse(line.slice(start.length)) as { workflow?: string; id?: string; reason?: string };
    const hasPlan = plans.some((plan) => fields.id?.startsWith(`${plan}/`));
    return fields.workflow === SAGA.name && fields.reason === reason && hasPlan;
  });
}
