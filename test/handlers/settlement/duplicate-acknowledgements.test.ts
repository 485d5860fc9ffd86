// The runtime acknowledges a duplicate of an acknowledged message, and retries until that succeeds.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { defineHandler, minutes, seconds, success, topic } from '../../../src/index.js';
import { embedded } from '../../../src/embedded.js';
import { FaultyTransport, type FaultPlan } from '../../../src/testing/faults/faulty-transport.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';

let world: World;
beforeEach(() => void (world = new World()));
afterEach(() => world.end());

/** A batch whose first message was acknowledged comes again whole, and the first call after that fails. */
async function copyNotAcknowledged(fault: FaultPlan['fault']): Promise<readonly string[]> {
  const calls: string[] = [];
  world.broker.inject({ seed: 1, duplicate: { probability: 1, afterMs: 60 } });
  const plan = { at: 0, fault, clock: world.clock, onCall: (call: string) => void calls.push(call) };
  const transport = new FaultyTransport(embedded({ broker: world.broker }), plan);
  await world.start({
    transport,
    handlers: [
      defineHandler({
        name: 'ledger',
        source: topic('accounts'),
        subscription: 's',
        type: 'key-shared',
        ordering: 'key',
        handle: async ({ payload }) => {
          if (payload === 'a2') await new Promise<void>((resolve) => world.clock.setTimer(100, resolve));
          return success();
        },
      }),
    ],
  });
  await world.publishBatch('accounts', ['a1', 'a2'], { key: 'a' });
  await world.clock.advanceBy(50);
  plan.at = transport.counted + 1;
  return calls;
}

it.each(['throws', 'rejects-late', 'hangs'] as const)(
  'a duplicate whose ack has the fault %s is acknowledged again and does not block its key (K-54)',
  async (fault) => {
    const calls = await copyNotAcknowledged(fault);
    await world.clock.advanceBy(minutes(1));
    expect(world.backlog('accounts', 's')).toBe(0);
    // Two messages, the copy and its retry.
    expect(calls.filter((call) => call === 'acknowledge')).toHaveLength(4);
  },
);

it("a duplicate's failed ack is not retried after the subscription closes", async () => {
  await copyNotAcknowledged('throws');
  await world.clock.advanceBy(seconds(1) / 2);
  await world.end();
  await world.clock.advanceBy(minutes(1));
  expect((await world.read('accounts')).map(payloadOf)).toEqual(['a1', 'a2']);
  expect(world.log.filter(({ message }) => message.includes('acknowledging a duplicate'))).toHaveLength(1);
});
