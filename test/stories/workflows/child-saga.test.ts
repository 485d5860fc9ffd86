// The saga of docs/guides/workflows/child-workflows.md, as it is printed, against a ledger and a courier outside the workers.
import { hours, minutes, seconds } from 'pulsework';
import { checkSaga, type SagaScenario } from 'pulsework/testing';
import type { WorkflowClass } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { loadRecipe } from '../support/runbook-commands.js';
import { running, startFleet } from '../support/story.js';

const ORDER = { account: '9007199254740993', cents: 4_000 };

/** Applies each key once, and counts a request with an unknown key as a new one. */
class Provider {
  state: 'up' | 'down' | 'losing answers' = 'up';
  readonly #subjectByKey = new Map<string, string>();
  readonly #undoneByKey = new Map<string, string>();

  /** The accounts or orders with an effect that has not been undone. */
  get standing(): string[] {
    const undone = [...this.#undoneByKey.values()];
    expect(new Set(undone).size).toBe(undone.length);
    return [...this.#subjectByKey].filter(([key]) => !undone.includes(key)).map(([, subject]) => subject);
  }

  async apply(subject: string, key: string): Promise<string> {
    this.#serve(() => this.#subjectByKey.set(key, subject));
    return key;
  }

  async undo(id: string, key: string): Promise<void> {
    this.#serve(() => this.#undoneByKey.set(key, id));
  }

  #serve(write: () => void): void {
    if (this.state !== 'down') write();
    if (this.state !== 'up') throw new Error(`the provider is ${this.state}`);
  }
}

function createShop() {
  const ledger = new Provider();
  const courier = new Provider();
  const { Order: order, Payment: payment } = loadRecipe('child-workflows', 'payment.ts', {
    ledger: {
      debit: async (account: string, _cents: number, key: string) => ({ entryId: await ledger.apply(account, key) }),
      reverse: ledger.undo.bind(ledger),
    },
    courier: {
      book: courier.apply.bind(courier),
      cancel: courier.undo.bind(courier),
    },
  }) as Record<'Order' | 'Payment', WorkflowClass<typeof ORDER>>;
  return { ledger, courier, order, payment };
}

it('the saga leaves nothing behind after any refusal, lost answer or cancellation', async () => {
  const faults = await checkSaga((): SagaScenario => {
    const { ledger, courier, order, payment } = createShop();
    return {
      definitions: [order, payment],
      events: [{ afterMs: 0, workflow: order, id: 'A-1', start: ORDER }],
      check({ status }) {
        if (status === 'stuck') return;
        const expected = status === 'completed' ? [ORDER.account, 'A-1'] : [];
        expect([...ledger.standing, ...courier.standing]).toEqual(expected);
      },
    };
  });

  expect(faults).toContain('refused at book of order A-1');
});

it.each([
  { state: 'down', status: 'completed', debited: [ORDER.account] },
  { state: 'losing answers', status: 'completed', debited: [ORDER.account] },
  { state: 'down', status: 'cancelled', debited: [] },
  { state: 'losing answers', status: 'cancelled', debited: [] },
] as const)('an order is $status after the ledger was $state for ten minutes', async ({ state, status, debited }) => {
  const { ledger, order, payment } = createShop();
  const fleet = await startFleet(running(order, payment), { strict: true });
  ledger.state = state;
  await fleet.workflows.start(order, { id: 'A-1', input: ORDER });
  await fleet.advanceBy(seconds(30));

  if (status === 'cancelled') await fleet.workflows.cancel(order, 'A-1');
  await fleet.advanceBy(minutes(10));
  ledger.state = 'up';
  await fleet.advanceBy(hours(2));

  expect(await fleet.workflows.describe(order, 'A-1')).toMatchObject({ status });
  expect(ledger.standing).toEqual(debited);
});
