// A booking takes a payment, and issues a ticket for each passenger. The customer can cancel it until its check-in.
import { defineHandler, poison, success, topic } from 'pulsework';
import { cancelOn, defineWorkflow, stepResult, type ExtendedStep, type RunningStep } from 'pulsework/workflow';
import { z } from 'zod';
import type { Airline, Bank } from './providers.js';

export const FARE_CENTS = 12_000;

const Booking = z.object({ passengers: z.array(z.string()).min(1), checkInAfterMs: z.number() });

export const cancellations = topic('booking-cancellations', { payload: z.object({ bookingId: z.string() }) });
const ledgerEntries = topic('ledger-entries', { payload: z.object({ id: z.string(), cents: z.number() }) });

export function bookingWorkflows(bank: Bank, airline: Airline) {
  const releaseSeat = (seat: string, step: RunningStep) => airline.release(seat, step.idempotencyKey);

  const ticket = defineWorkflow({
    name: 'ticket',
    version: 1,
    input: z.string(),
    run: (flow, passenger) =>
      flow.step('reserve', (step) => airline.reserve(passenger, step.idempotencyKey), { compensate: releaseSeat }),
  });

  const booking = defineWorkflow({
    name: 'booking',
    version: 1,
    input: Booking,
    triggers: [cancelOn(cancellations, { id: ({ payload }) => payload.bookingId })],
    publishes: [ledgerEntries],
    async run(flow, { passengers, checkInAfterMs }) {
      const cents = await flow.step('quote', () => passengers.length * FARE_CENTS, { compensate: 'unnecessary' });

      async function charge(step: RunningStep) {
        const paymentId = await bank.charge(cents, step.idempotencyKey);
        return stepResult(step, paymentId, ledgerEntries.message({ id: paymentId, cents }));
      }

      async function refund(paymentId: string, step: RunningStep) {
        const refundId = await bank.refund(paymentId, step.idempotencyKey);
        return success(ledgerEntries.message({ id: refundId, cents: -cents }));
      }

      async function checkIn(step: ExtendedStep) {
        if (step.isRollbackPending) await airline.waitForOpenRequests();
        if (await airline.isCheckedIn(flow.id)) return undefined;
        // A cancellation repeats the step to learn its result, and that attempt must not check anyone in.
        return step.isRollbackPending ? poison('not checked in') : airline.checkIn(flow.id);
      }

      await flow.step('charge', charge, { compensate: refund });
      // A completed child never runs its own compensations, so the parent says how to undo it.
      const seats = await flow.all(
        passengers.map((passenger) =>
          flow.child(ticket, passenger, { id: `${flow.id}/${passenger}`, compensate: releaseSeat }),
        ),
      );
      await flow.sleep('until check-in', checkInAfterMs);
      await flow.step('check in', checkIn, { compensate: 'impossible' });
      return seats;
    },
  });

  return { booking, ticket };
}

/** Messages arrive at least once, so the ledger stores each entry under its id. */
export class Ledger {
  readonly entries = new Map<string, number>();

  readonly handler = defineHandler({
    name: 'ledger',
    source: ledgerEntries,
    subscription: 'ledger',
    handle: ({ payload }) => {
      this.entries.set(payload.id, payload.cents);
      return success();
    },
  });

  get cents(): number {
    return [...this.entries.values()].reduce((sum, cents) => sum + cents, 0);
  }
}
