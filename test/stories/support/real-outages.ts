// Runs a handler in real time while its real dependency fails. Without an outage rule, its first error is a dead letter.
import { Runtime, consoleLogger, topic, type Plugin, type RuntimeOptions } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { expect } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';

export async function startOrderWorker(handler: new () => object, options: Partial<RuntimeOptions> = {}) {
  const outcomes: string[] = [];
  const recorder: Plugin = { name: 'recorder', onSettled: ({ outcome }) => void outcomes.push(outcome) };
  const deadLetters: string[] = [];
  const letterRecorder: Plugin = {
    name: 'dead-letters',
    onDeadLettered: ({ key }) => void deadLetters.push(String(key)),
  };
  const runtime = closedAfterTest(
    await Runtime.start({
      transport: embedded(),
      handlers: [handler],
      plugins: [recorder, letterRecorder],
      redelivery: { maxDeliveries: 1 },
      logger: consoleLogger({ level: 'silent' }),
      ...options,
    }),
  );
  const publisher = runtime.publisher(topic<object>('orders'));
  return {
    /** The ids of the dead-lettered orders. */
    deadLetters,
    place: (order: { readonly id: string } & Record<string, unknown>) => publisher.publish(order, { key: order.id }),
    /** Resolves once this many runs have failed, in whichever way. */
    failures: (count: number) =>
      expect.poll(() => outcomes.filter((kind) => kind !== 'success').length).toBeGreaterThanOrEqual(count),
    successes: (count: number) => expect.poll(() => outcomes.filter((kind) => kind === 'success').length).toBe(count),
  };
}

export const THREE_ORDERS = ['A', 'B', 'C'];
