// An expense approval that asks a manager, sends a reminder, then escalates to the director. The money is held in the
// meantime and released unless the expense is approved.
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';

export const Expense = z.object({ id: z.string(), amount: z.number().positive() });
export type Expense = z.infer<typeof Expense>;
export const Decision = z.object({ by: z.string(), approved: z.boolean() });
export type Decision = z.infer<typeof Decision>;

/** The workflow's side effects. */
export interface Office {
  hold(expense: Expense, idempotencyKey: string): Promise<void>;
  release(expense: Expense): Promise<void>;
  ask(who: string, expense: Expense): Promise<void>;
  remind(who: string, expense: Expense): Promise<void>;
  payOut(expense: Expense, idempotencyKey: string): Promise<void>;
  reclaim(expense: Expense, idempotencyKey: string): Promise<void>;
}

/** Approvers in escalation order. */
const PEOPLE = ['manager', 'director'];

/** @param remindAfterMs how long to wait for each approver, both before and after the reminder */
export function expenseApproval(office: Office, remindAfterMs: number) {
  return defineWorkflow({
    name: 'expense-approval',
    version: 1,
    input: Expense,
    result: Decision,
    signals: { decision: Decision },
    async run(flow, expense) {
      await flow.step('hold', ({ idempotencyKey }) => office.hold(expense, idempotencyKey), {
        compensate: () => office.release(expense),
      });
      const decision = await decisionOf(flow, expense, office, remindAfterMs);
      if (decision === undefined) throw flow.failure('nobody decided');
      if (!decision.approved) throw flow.failure(`rejected by ${decision.by}`); // releases the money
      await flow.step('pay out', ({ idempotencyKey }) => office.payOut(expense, idempotencyKey), {
        compensate: (_, { idempotencyKey }) => office.reclaim(expense, idempotencyKey),
      });
      return decision;
    },
  });
}

/** Returns the first decision. A manager's late answer still counts. */
async function decisionOf(flow: ExtendedFlow, expense: Expense, office: Office, remindAfterMs: number) {
  let asked = 'nobody';
  flow.query('asked', () => asked);
  for (const who of PEOPLE) {
    asked = who;
    await flow.step(`ask ${who}`, () => office.ask(who, expense), { compensate: 'unnecessary' });
    const decision = await flow.signal('decision', { payload: Decision, timeoutMs: remindAfterMs });
    if (decision !== undefined) return decision;
    await flow.step(`remind ${who}`, () => office.remind(who, expense), { compensate: 'unnecessary' });
    const late = await flow.signal('decision', { payload: Decision, timeoutMs: remindAfterMs });
    if (late !== undefined) return late;
  }
  return undefined;
}
