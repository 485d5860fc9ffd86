// A `cancelOn` trigger cancels runs from a topic.
import { hours, minutes, seconds, skip, topic } from 'pulsework';
import { testFleet, type TestFleet } from 'pulsework/testing';
import {
  Workflow,
  cancelOn,
  memoryWorkflowStore,
  signalOn,
  startOn,
  type ExtendedFlow,
  type WorkflowsOptions,
} from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { Bookings, COOLING_OFF_MS, cancellations, onCancellation } from './cancellable-booking.js';

type Definitions = WorkflowsOptions['definitions'];

const IDS = ['a', 'b', 'c', 'd', 'e', 'f'];
const REFUNDED = ['charge', 'refund'];
const release = (...definitions: Definitions) => ({ workflows: { store: memoryWorkflowStore(), definitions } });

async function started(...definitions: Definitions) {
  const fleet = await testFleet(release(...definitions), { workers: 2 });
  onTestFinished(() => fleet.close());
  return {
    fleet,
    book: async (...ids: string[]) => {
      for (const id of ids) await fleet.workflows.start('booking', { id, input: null });
      await fleet.advanceBy(seconds(5));
    },
    cancel: async (...ids: string[]) => {
      for (const bookingId of ids) await fleet.publish(cancellations, { bookingId }, { key: bookingId });
      await fleet.advanceBy(seconds(5));
    },
    statusOf: async (id: string) => (await fleet.workflows.describe('booking', id))?.status,
  };
}

it('a message cancels and compensates only the run that it names', async () => {
  const bookings = new Bookings();
  const { fleet, book, cancel, statusOf } = await started(bookings.define());
  await book('a', 'b');
  await cancel('a');
  await fleet.advanceBy(COOLING_OFF_MS);

  expect([await statusOf('a'), bookings.effectsOf('a')]).toEqual(['cancelled', REFUNDED]);
  expect([await statusOf('b'), bookings.effectsOf('b')]).toEqual(['completed', ['charge', 'ship']]);
  expect(fleet.logs).toEqual([]);
});

it('a decorated class takes the trigger', async () => {
  const bookings = new Bookings();
  @Workflow('booking', { version: 1, input: z.null(), triggers: [onCancellation] })
  class Booking {
    run(flow: ExtendedFlow) {
      return bookings.run(flow);
    }
  }
  const { book, cancel, statusOf } = await started(Booking);
  await book('a');
  await cancel('a');

  expect([await statusOf('a'), bookings.effectsOf('a')]).toEqual(['cancelled', REFUNDED]);
});

it('cancelOn rejects a missing id function and an unknown option', () => {
  expect(() => cancelOn(cancellations, {} as never)).toThrow(/"id"/);
  expect(() => cancelOn(cancellations, { id: () => 'a', signal: 'stop' } as never)).toThrow(/"signal"/);
});

it.each([
  { result: 'skip()', id: () => skip('another product'), deadLetters: 0 },
  { result: 'undefined', id: () => undefined as never, deadLetters: 1 },
])('an id of $result cancels nothing, and leaves $deadLetters dead letters', async ({ id, deadLetters }) => {
  const { fleet, book, cancel, statusOf } = await started(
    new Bookings().define({ triggers: [cancelOn(cancellations, { id })] }),
  );
  await book('a');
  await cancel('a');

  expect([await statusOf('a'), fleet.deadLetters(cancellations).length]).toEqual(['running', deadLetters]);
});

describe('a cancellation that precedes its start', () => {
  it('ends the run before its first step, even if it is repeated', async () => {
    const bookings = new Bookings();
    const { fleet, book, cancel, statusOf } = await started(bookings.define());
    await cancel('a', 'a');
    await fleet.advanceBy(hours(1));
    await book('a');

    expect([await statusOf('a'), bookings.effectsOf('a')]).toEqual(['cancelled', []]);
    expect(fleet.deadLetters(cancellations)).toEqual([]);
  });

  it('becomes a dead letter of the event topic if its run never starts', async () => {
    const { fleet, cancel } = await started(new Bookings().define());
    await cancel('a');
    await fleet.advanceBy(hours(26));

    expect(fleet.deadLetters('pulsework-workflow-booking')).toMatchObject([{ payload: { id: 'a', kind: 'cancel' } }]);
  });
});

describe('a repeated cancellation', () => {
  it('does not interrupt the cleanup', async () => {
    const run = (flow: ExtendedFlow) =>
      flow.sleep('cooling off', COOLING_OFF_MS).catch(() => flow.sleep('cleanup', minutes(1)).then(() => 'clean'));
    const { fleet, book, cancel } = await started(new Bookings().define({ run }));
    await book('a');
    await cancel('a');
    await cancel('a');
    await fleet.advanceBy(minutes(1));

    expect(await fleet.workflows.describe('booking', 'a')).toMatchObject({ result: 'clean' });
  });

  it('is no dead letter once the run is cancelled', async () => {
    const bookings = new Bookings();
    const { fleet, book, cancel } = await started(bookings.define());
    await book('a');
    await cancel('a');
    await cancel('a');

    expect([bookings.effectsOf('a'), fleet.deadLetters(cancellations)]).toEqual([REFUNDED, []]);
  });

  it('is no dead letter if the run caught the first one and completed', async () => {
    const bookings = new Bookings();
    const run = (flow: ExtendedFlow) => bookings.run(flow).catch(() => 'caught');
    const { fleet, book, cancel, statusOf } = await started(bookings.define({ run }));
    await book('a');
    await cancel('a');
    await cancel('a');

    expect([await statusOf('a'), fleet.deadLetters(cancellations)]).toEqual(['completed', []]);
  });

  it('is a dead letter under a reusable id, because it may be meant for the next run', async () => {
    const { fleet, book, cancel } = await started(new Bookings().define({ idReuse: 'after-end' }));
    await book('a');
    await cancel('a');
    await cancel('a');

    expect(fleet.deadLetters(cancellations)).toHaveLength(1);
  });
});

it.each([
  { end: 'completed', options: {} },
  { end: 'timed out', options: { timeoutMs: minutes(1) } },
])('a cancellation of a run that has $end is a dead letter', async ({ options }) => {
  const { fleet, book, cancel } = await started(new Bookings().define(options));
  await book('a');
  await fleet.advanceBy(COOLING_OFF_MS);
  await cancel('a');

  expect(fleet.deadLetters(cancellations)).toMatchObject([{ payload: { bookingId: 'a' } }]);
  expect(JSON.stringify(fleet.logs)).toContain('has ended, so the cancellation was not delivered');
});

it('each run of a reused id has its own cancellation', async () => {
  const bookings = new Bookings();
  const { book, cancel } = await started(bookings.define({ idReuse: 'after-end' }));
  for (let round = 0; round < 2; round++) {
    await book('a');
    await cancel('a');
  }

  expect(bookings.effectsOf('a')).toEqual([...REFUNDED, ...REFUNDED]);
});

type BeginOutage = (fleet: TestFleet) => Promise<() => unknown>;
const TRIGGER_SUBSCRIPTION = 'pulsework-workflow-booking';
const OUTAGES: [string, BeginOutage][] = [
  ['the broker', async (fleet) => fleet.isolateBroker()],
  ['the database', async (fleet) => fleet.isolateDatabase()],
  ['all workers', async (fleet) => (await fleet.scale(0), () => fleet.scale(2))],
  [
    'the trigger',
    async (fleet) => {
      const triggers = [1, 2].map((worker) =>
        fleet.worker(worker).runtime.subscription(TRIGGER_SUBSCRIPTION, 'cancellations'),
      );
      for (const trigger of triggers) trigger.pause();
      return () => triggers.forEach((trigger) => trigger.resume());
    },
  ],
];

describe.each(OUTAGES)('a cancellation that is published during an outage of %s', (_, beginOutage) => {
  /** Every booking but the last is cancelled. The outage outlasts the timers. */
  async function cancelDuringOutage({ fleet, cancel }: Awaited<ReturnType<typeof started>>): Promise<void> {
    const end = await beginOutage(fleet);
    await cancel(...IDS.slice(0, -1));
    await fleet.advanceBy(COOLING_OFF_MS + minutes(2));
    await end();
    await fleet.advanceBy(minutes(3));
  }
  const expected = (cancelled: string[], kept: string[]) => [...IDS.slice(0, -1).map(() => cancelled), kept];

  it('wins against a sleep', async () => {
    const bookings = new Bookings();
    const shop = await started(bookings.define());
    await shop.book(...IDS);
    await cancelDuringOutage(shop);

    expect(IDS.map((id) => bookings.effectsOf(id))).toEqual(expected(REFUNDED, ['charge', 'ship']));
  });

  it('wins against the sleep of a grandchild', async () => {
    const bookings = new Bookings();
    const parentOf = (child: string) => (flow: ExtendedFlow) =>
      flow.child(child, null, { id: `${flow.id}+` }).then(() => undefined);
    const shop = await started(
      bookings.define({ run: parentOf('passenger') }),
      bookings.define({ name: 'passenger', triggers: [], run: parentOf('seat') }),
      bookings.define({ name: 'seat', triggers: [] }),
    );
    await shop.book(...IDS);
    await cancelDuringOutage(shop);

    expect(IDS.map((id) => bookings.effectsOf(`${id}++`))).toEqual(expected(REFUNDED, ['charge', 'ship']));
  });

  it('wins against a start time', async () => {
    const bookings = new Bookings();
    const shop = await started(bookings.define());
    const startAt = new Date(shop.fleet.clock.now() + COOLING_OFF_MS);
    for (const id of IDS) await shop.fleet.workflows.start('booking', { id, input: null, startAt });
    await cancelDuringOutage(shop);

    expect(IDS.map((id) => bookings.effectsOf(id))).toEqual(expected([], ['charge']));
  });
});

describe('across versions', () => {
  const events = topic('events', { payload: z.object({ type: z.string(), bookingId: z.string() }) });
  const ofType = (type: string) => ({
    id: ({ payload }: { payload: { type: string; bookingId: string } }) =>
      payload.type === type ? payload.bookingId : skip('another type'),
  });
  const onPlaced = startOn(events, ofType('placed'));
  const onCancelled = cancelOn(events, ofType('cancelled'));
  async function publishAll(fleet: TestFleet, type: string): Promise<void> {
    for (const bookingId of IDS) await fleet.publish(events, { type, bookingId }, { key: bookingId });
    await fleet.advanceBy(seconds(15));
  }

  it('a new trigger cancels the runs of the old version, whichever worker receives the message', async () => {
    const bookings = new Bookings();
    const old = bookings.define({ triggers: [onPlaced] });
    const { fleet } = await started(old);
    await publishAll(fleet, 'placed');
    await fleet.deploy(release(old, bookings.define({ version: 2, triggers: [onPlaced, onCancelled] })), {
      workers: 1,
    });
    await publishAll(fleet, 'cancelled');

    expect(IDS.map((id) => bookings.effectsOf(id))).toEqual(IDS.map(() => REFUNDED));
  });

  it('a run whose version takes the message as a signal is not cancelled too', async () => {
    const bookings = new Bookings();
    const old = bookings.define({
      triggers: [onPlaced, signalOn(events, { signal: 'cancelled', ...ofType('cancelled') })],
      // The run must still be open when the new version reads the messages that the old worker has forwarded.
      run: (flow: ExtendedFlow) => flow.signal('cancelled').then(() => flow.sleep('tidy up', minutes(5))),
    });
    const { fleet, statusOf } = await started(old);
    await publishAll(fleet, 'placed');
    await fleet.deploy(release(old, bookings.define({ version: 2, triggers: [onPlaced, onCancelled] })), {
      workers: 1,
    });
    await publishAll(fleet, 'cancelled');
    await fleet.advanceBy(minutes(5));

    expect(await Promise.all(IDS.map(statusOf))).toEqual(IDS.map(() => 'completed'));
  });

  it('a run keeps the trigger of its version after a newer one has dropped it', async () => {
    const bookings = new Bookings();
    const { fleet, book, cancel, statusOf } = await started(bookings.define());
    await book('old');
    await fleet.deploy(release(bookings.define(), bookings.define({ version: 2, triggers: [] })));
    await book('new');
    await cancel('old', 'new');

    expect([await statusOf('old'), await statusOf('new')]).toEqual(['cancelled', 'running']);
  });
});
