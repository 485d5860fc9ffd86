// Tries every way in which a booking can stop, in virtual time.
import { days, hours } from 'pulsework';
import { checkSaga, testRuntime, type SagaRun } from 'pulsework/testing';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { FARE_CENTS, Ledger, bookingWorkflows, cancellations } from './booking.js';
import { FakeAirline, FakeBank, type Bank } from './providers.js';

const INPUT = { passengers: ['Ada', 'Grace'], checkInAfterMs: days(1) };
const PRICE = 2 * FARE_CENTS;

/** The ledger cannot know of a transfer whose every answer was lost. The stuck run names that step to the operator. */
function unansweredCents({ fault }: SagaRun): number {
  if (fault.endsWith('answer-lost-always at charge of booking B-1')) return PRICE;
  return fault.endsWith('answer-lost-always at undo charge of booking B-1') ? -PRICE : 0;
}

function newScenario() {
  const bank = new FakeBank();
  const airline = new FakeAirline();
  const ledger = new Ledger();
  const { booking, ticket } = bookingWorkflows(bank, airline);
  return {
    definitions: [booking, ticket],
    handlers: [ledger.handler],
    events: [{ afterMs: 0, workflow: booking, id: 'B-1', start: INPUT }],
    check(run: SagaRun) {
      expect(ledger.cents + unansweredCents(run)).toBe(bank.cents);
      if (run.status === 'stuck') return;
      const isBooked = run.status === 'completed';
      expect(ledger.cents).toBe(bank.cents);
      expect(bank.cents).toBe(isBooked ? PRICE : 0);
      expect(airline.passengers).toEqual(isBooked ? INPUT.passengers : []);
      expect(airline.checkedIn.has('B-1')).toBe(isBooked);
    },
  };
}

/** Starts the service and one booking. */
async function startBooking(bank: Bank, ledger: Ledger) {
  const { booking, ticket } = bookingWorkflows(bank, new FakeAirline());
  const workflows = { store: memoryWorkflowStore(), definitions: [booking, ticket] };
  const kit = await testRuntime({ handlers: [ledger.handler], workflows });
  await kit.workflows.start(booking, { id: 'B-1', input: INPUT });
  await kit.advanceBy(hours(2));
  return kit;
}

it('a booking is kept whole, undone whole or stuck, whatever stops it', async () => {
  const faults = await checkSaga(newScenario);

  expect(faults).toContain('cancelled-during at reserve of ticket B-1/Grace');
});

it('a message on the topic cancels the booking, and the ledger shows its refund', async () => {
  const ledger = new Ledger();
  await using kit = await startBooking(new FakeBank(), ledger);

  await kit.publish(cancellations, { bookingId: 'B-1' });
  await kit.advanceBy(hours(1));

  expect(await kit.workflows.describe('booking', 'B-1')).toMatchObject({ status: 'cancelled' });
  expect([...ledger.entries.values()]).toEqual([PRICE, -PRICE]);
});

it('the ledger receives a charge whose answers were lost, once an operator retries the booking', async () => {
  const bank = new FakeBank();
  const charge = bank.charge.bind(bank);
  bank.charge = (...args) => charge(...args).then(() => Promise.reject(new Error('connection reset')));
  const ledger = new Ledger();
  await using kit = await startBooking(bank, ledger);
  expect(await kit.workflows.describe('booking', 'B-1')).toMatchObject({ status: 'stuck' });

  bank.charge = charge;
  await kit.workflows.retry('booking', 'B-1');
  await kit.advanceBy(hours(1));

  expect(bank.cents).toBe(PRICE);
  expect(ledger.cents).toBe(PRICE);
});
