// A month-end closing. The parent starts a child workflow for each account and waits for all of them. It reports failed
// accounts, and leaves the month open if most of them fail.
import { PulseworkError, topic } from 'pulsework';
import { defineWorkflow, type StepOutcome } from 'pulsework/workflow';
import { z } from 'zod';

const Statement = z.object({ month: z.string(), account: z.string() });
const Month = z.object({ month: z.string(), accounts: z.array(z.string()) });
const Closed = z.object({ month: z.string(), total: z.number(), failed: z.array(z.string()) });
export type Closed = z.infer<typeof Closed>;

export const closings = topic('closings', { payload: Closed });

/** The workflows' side effects. */
export interface Books {
  lock(month: string): Promise<void>;
  unlock(month: string): Promise<void>;
  /** @returns the balance, or a failure outcome */
  add(month: string, account: string): Promise<number | StepOutcome>;
  write(month: string, account: string, balance: number): Promise<void>;
  discard(month: string, account: string): Promise<void>;
}

export function monthClosing(books: Books) {
  const statement = defineWorkflow({
    name: 'statement',
    version: 1,
    input: Statement,
    result: z.number(),
    async run(flow, { month, account }) {
      // This step only reads, so its failure leaves nothing for an operator to check.
      const balance = await flow.step('add', () => books.add(month, account), {
        redelivery: { maxDeliveries: 3 },
        compensate: 'unnecessary',
      });
      await flow.step('write', () => books.write(month, account, balance), {
        compensate: () => books.discard(month, account),
      });
      return balance;
    },
  });

  const closing = defineWorkflow({
    name: 'month-closing',
    version: 1,
    input: Month,
    result: Closed,
    async run(flow, { month, accounts }) {
      await flow.step('lock', () => books.lock(month), { compensate: () => books.unlock(month) });
      const failed: string[] = [];
      const balances = await flow.all(
        accounts.map((account) => {
          // A completed child no longer runs its own compensations, so the parent must undo it.
          const options = { id: `${month}/${account}`, compensate: () => books.discard(month, account) };
          return flow.child(statement, { month, account }, options).catch((error: unknown) => {
            // Any other error, such as the cancellation of the parent, is not a failure of this account.
            if (!(error instanceof PulseworkError) || error.code !== 'WORKFLOW_FAILED') throw error;
            failed.push(account);
            return 0;
          });
        }),
      );
      if (failed.length * 2 > accounts.length) throw flow.failure('most accounts cannot be closed'); // unlocks the month
      const closed = { month, total: balances.reduce((sum, balance) => sum + balance, 0), failed };
      await flow.publish(closings, closed);
      return closed;
    },
  });

  return { statement, closing };
}
