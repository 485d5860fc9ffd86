// The consumer of a trigger reconnects later than the producer and the consumer that carry a timer's barrier.
import { minutes, seconds } from 'pulsework';
import { testFleet } from 'pulsework/testing';
import { memoryWorkflowStore, signalOn, type ExtendedFlow, type WorkflowDefinition } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { Bookings, COOLING_OFF_MS, cancellations } from './cancellable-booking.js';

const SUBSCRIPTION = 'pulsework-workflow-booking';

async function booked(definition: WorkflowDefinition) {
  const workflows = { store: memoryWorkflowStore(), definitions: [definition] };
  const fleet = await testFleet({ workflows }, { workers: 1 });
  onTestFinished(() => fleet.close());
  await fleet.workflows.start('booking', { id: 'a', input: null });
  await fleet.advanceBy(seconds(5));
  return {
    fleet,
    /** An exclusive consumer keeps the worker from reconnecting. @returns the function that ends this */
    disconnectTrigger: () => {
      const ignore = (): void => undefined;
      const topic = cancellations.name;
      fleet.broker.unload(topic);
      const other = fleet.broker.subscribe(
        { topic, subscription: SUBSCRIPTION, type: 'exclusive', initialPosition: 'earliest', consumerName: 'other' },
        { deliver: ignore, activeChanged: ignore, disconnected: ignore },
      );
      return () => other.close();
    },
    publish: () => fleet.publish(cancellations, { bookingId: 'a' }),
    run: () => fleet.workflows.describe('booking', 'a'),
  };
}

const waitingForSignal = new Bookings().define({
  triggers: [signalOn(cancellations, { signal: 'stop', id: ({ payload }) => payload.bookingId })],
  run: (flow: ExtendedFlow) => flow.signal('stop', { timeoutMs: COOLING_OFF_MS }),
});

it.each([
  { event: 'cancellation', definition: new Bookings().define(), end: { status: 'cancelled' } },
  { event: 'signal', definition: waitingForSignal, end: { status: 'completed', result: { bookingId: 'a' } } },
])('a $event wins against a timer that ends while its trigger is disconnected', async ({ definition, end }) => {
  const { fleet, disconnectTrigger, publish, run } = await booked(definition);
  const reconnect = disconnectTrigger();
  await publish();
  await fleet.advanceBy(COOLING_OFF_MS + minutes(1));
  expect(await run()).toMatchObject({ status: 'running' });
  expect(JSON.stringify(fleet.logs)).toContain('workflow timeouts are held');
  reconnect();
  await fleet.advanceBy(seconds(10));

  expect(await run()).toMatchObject(end);
});

it('a barrier from before the disconnect ends no timer, which ends once the trigger is back', async () => {
  const { fleet, disconnectTrigger, run } = await booked(new Bookings().define());
  const events = fleet.worker(1).runtime.subscription('pulsework-workflows', 'pulsework-workflow-booking');
  events.pause();
  await fleet.advanceBy(COOLING_OFF_MS);
  const reconnect = disconnectTrigger();
  await fleet.advanceBy(seconds(2));
  events.resume();
  await fleet.advanceBy(seconds(10));
  expect(await run()).toMatchObject({ status: 'running' });
  reconnect();
  await fleet.advanceBy(minutes(1));

  expect(await run()).toMatchObject({ status: 'completed' });
});
