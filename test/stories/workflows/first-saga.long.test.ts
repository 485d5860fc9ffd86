// The saga of docs/guides/workflows/sagas.md, as it is printed, against providers that keep their records outside the workers.
import { hours, minutes, seconds, type Clock } from 'pulsework';
import { checkSaga, type SagaScenario } from 'pulsework/testing';
import type { WorkflowClass, WorkflowClient } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { running, startFleet } from '../support/story.js';

const ID = 'A-1';
const INPUT = { cents: 4_000 };
const SHIPPED = ['charge', 'ship', 'mail'];
const REFUNDED = ['charge', 'refund'];
/** Just within the timeout of the guide's client. */
const SLOW_REQUEST_MS = seconds(44);

type Operation = 'charge' | 'refund' | 'ship' | 'mail';
type Fault = 'is down' | 'loses its answer';

/** The bank and the courier forget every key, so only the saga's lookups keep them from acting twice. */
class Providers {
  readonly ledger: Operation[] = [];
  /** Without a clock, a wait ends at once. */
  clock: Clock | undefined;
  slowOperation: Operation | undefined;
  hasOpenRequest = false;
  readonly #mailKeys = new Set<string>();
  #outage: { readonly operation: Operation; readonly fault: Fault } | undefined;
  #isUnreachable = false;

  /** The outage begins at the first request for `operation`, and then also fails the lookups. */
  failAt(operation: Operation, fault: Fault): void {
    this.#outage = { operation, fault };
  }

  recover(): void {
    this.#outage = undefined;
    this.#isUnreachable = false;
  }

  has(operation: Operation): boolean {
    this.#connect();
    return this.ledger.includes(operation);
  }

  perform(operation: Operation): void {
    this.#connect();
    const fault = this.#outage?.operation === operation ? this.#outage.fault : undefined;
    if (fault !== 'is down') this.ledger.push(operation);
    this.#isUnreachable = fault !== undefined;
    this.#connect();
  }

  async sleep(ms: number): Promise<void> {
    if (this.clock !== undefined) await sleep(this.clock, ms);
  }

  /** A slow request takes effect even if its sender has crashed since. */
  async request(operation: Operation): Promise<void> {
    if (operation === this.slowOperation) {
      this.hasOpenRequest = true;
      await this.sleep(SLOW_REQUEST_MS);
    }
    this.perform(operation);
  }

  mail(key: string): void {
    this.#connect();
    if (this.#mailKeys.has(key)) return;
    try {
      this.perform('mail');
    } finally {
      if (this.ledger.includes('mail')) this.#mailKeys.add(key);
    }
  }

  #connect(): void {
    if (this.#isUnreachable) throw Object.assign(new Error('read ECONNRESET'), { code: 'ECONNRESET' });
  }
}

function createShop() {
  const providers = new Providers();
  const saga = loadRecipe('sagas', 'saga.ts', {
    bank: {
      findUnrefunded: () => (providers.has('charge') && !providers.has('refund') ? 'payment-1' : undefined),
      async charge() {
        await providers.request('charge');
        return { paymentId: 'payment-1' };
      },
      isRefunded: () => providers.has('refund'),
      refund: () => providers.perform('refund'),
    },
    courier: {
      findParcel: () => (providers.has('ship') ? 'parcel-1' : undefined),
      async ship() {
        await providers.request('ship');
        return { parcelId: 'parcel-1' };
      },
    },
    sendMail: (_orderId: string, _parcelId: string, key: string) => providers.mail(key),
    sleep: (ms: number) => providers.sleep(ms),
  }) as { Order: WorkflowClass<typeof INPUT> };
  const { withdraw } = loadRecipe('sagas', 'withdraw.ts', {}, { './saga.js': saga }) as {
    withdraw: (workflows: WorkflowClient, orderId: string) => Promise<string>;
  };
  return { providers, Order: saga.Order, withdraw };
}

it('the saga ships a paid order or takes no money, after any refusal, lost answer or cancellation', async () => {
  const faults = await checkSaga((): SagaScenario => {
    const { providers, Order } = createShop();
    return {
      definitions: [Order],
      events: [{ afterMs: 0, workflow: Order, id: ID, start: INPUT }],
      check({ status }) {
        if (status === 'stuck') return;
        // A mail that is refused, or whose answers are all lost, fails the run past its point of no return.
        const failedAtMail = status === 'failed' ? [['charge', 'ship'], SHIPPED] : [];
        const allowed = status === 'completed' ? [SHIPPED] : [[], REFUNDED, ...failedAtMail];
        expect(allowed).toContainEqual(providers.ledger);
      },
    };
  });

  expect(faults).toContain('refused at ship of order A-1');
});

it.each([
  { operation: 'charge', fault: 'is down' },
  { operation: 'charge', fault: 'loses its answer' },
  { operation: 'ship', fault: 'is down' },
  { operation: 'ship', fault: 'loses its answer' },
  { operation: 'mail', fault: 'is down' },
  { operation: 'mail', fault: 'loses its answer' },
] as const)('an order completes after a four-hour outage in which $operation $fault', async ({ operation, fault }) => {
  const { providers, Order } = createShop();
  const fleet = await startFleet(running(Order), { strict: true });
  providers.failAt(operation, fault);
  await fleet.workflows.start(Order, { id: ID, input: INPUT });

  await fleet.advanceBy(hours(3));
  await fleet.restart();
  await fleet.advanceBy(hours(2));
  expect(await fleet.workflows.describe(Order, ID)).toMatchObject({ status: 'running' });
  providers.recover();
  await fleet.advanceBy(hours(2));

  expect(await fleet.workflows.describe(Order, ID)).toMatchObject({ status: 'completed' });
  expect(providers.ledger).toEqual(SHIPPED);
});

it.each([
  { operation: 'charge', fault: 'is down', answer: 'requested', status: 'cancelled', ledger: [] },
  { operation: 'charge', fault: 'loses its answer', answer: 'requested', status: 'cancelled', ledger: REFUNDED },
  { operation: 'refund', fault: 'is down', answer: 'requested', status: 'cancelled', ledger: REFUNDED },
  { operation: 'refund', fault: 'loses its answer', answer: 'requested', status: 'cancelled', ledger: REFUNDED },
  { operation: 'ship', fault: 'is down', answer: 'requested', status: 'cancelled', ledger: REFUNDED },
  { operation: 'ship', fault: 'loses its answer', answer: 'requested', status: 'completed', ledger: SHIPPED },
  { operation: 'mail', fault: 'is down', answer: 'too late', status: 'completed', ledger: SHIPPED },
  { operation: 'mail', fault: 'loses its answer', answer: 'too late', status: 'completed', ledger: SHIPPED },
] as const)(
  'a withdrawn order is $status after a four-hour outage in which $operation $fault',
  async ({ operation, fault, answer, status, ledger }) => {
    const { providers, Order, withdraw } = createShop();
    const fleet = await startFleet(running(Order), { strict: true });
    providers.clock = fleet.clock;
    providers.failAt(operation, fault);
    await fleet.workflows.start(Order, { id: ID, input: INPUT });
    // A refund needs a cancellation during the cooling-off period.
    await fleet.advanceBy(operation === 'refund' ? minutes(30) : minutes(90));

    expect(await withdraw(fleet.workflows, ID)).toBe(answer);
    await fleet.advanceBy(hours(4));
    providers.recover();
    await fleet.advanceBy(minutes(15));

    expect(await fleet.workflows.describe(Order, ID)).toMatchObject({ status });
    expect(providers.ledger).toEqual(ledger);
  },
);

it.each([
  { operation: 'charge', afterMs: 0, status: 'cancelled', ledger: REFUNDED },
  { operation: 'ship', afterMs: hours(1), status: 'completed', ledger: SHIPPED },
] as const)(
  "a withdrawn order is $status if a crashed worker's slow $operation takes effect after the takeover",
  async ({ operation, afterMs, status, ledger }) => {
    const { providers, Order, withdraw } = createShop();
    const fleet = await startFleet(running(Order));
    providers.clock = fleet.clock;
    providers.slowOperation = operation;
    await fleet.workflows.start(Order, { id: ID, input: INPUT });
    await fleet.advanceBy(afterMs + seconds(1));
    expect(providers.hasOpenRequest).toBe(true);

    expect(await withdraw(fleet.workflows, ID)).toBe('requested');
    for (const worker of fleet.workers) worker.crash();
    await fleet.worker(1).restart();
    await fleet.advanceBy(minutes(5));

    expect(await fleet.workflows.describe(Order, ID)).toMatchObject({ status });
    expect(providers.ledger).toEqual(ledger);
  },
);
