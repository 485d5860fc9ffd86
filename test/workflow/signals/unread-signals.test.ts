// A signal that a completed run has not read becomes a dead letter, unless it is a repeat or optional.
import { minutes, poison, seconds } from 'pulsework';
import { testFleet } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';

const EVENTS = 'pulsework-workflow-order';
type Code = (flow: ExtendedFlow) => Promise<unknown>;

/** The order runs `code`, and then takes three seconds to ship. */
async function shipping(code: Code = async () => undefined, ship: () => void = () => undefined) {
  const fleet = await testFleet(
    ({ sleep }) => {
      const run: Code = async (flow) => (await code(flow), flow.step('ship', () => sleep(seconds(3)).then(ship)));
      return running(defineWorkflow({ name: 'order', version: 1, input: z.null(), run }));
    },
    { workers: 1 },
  );
  const client = await fleet.connectClient([{ name: 'order', version: 1, input: z.null() }]);
  await client.start('order', { id: 'a', input: null });
  return Object.assign(fleet, {
    signal: (payload: unknown, options = {}) => client.signal('order', 'a', 'note', payload, options),
    async letters() {
      await fleet.advanceBy(minutes(5));
      return fleet.deadLetters(EVENTS).map(({ payload }) => (payload as { payload: unknown }).payload);
    },
  });
}

it('a signal that arrives during the last step becomes a dead letter, which says why', async () => {
  await using fleet = await shipping();
  await fleet.advanceBy(seconds(1));
  await fleet.signal({ by: 'customer' });

  expect(await fleet.letters()).toEqual([{ by: 'customer' }]);
  expect(fleet.deadLetters(EVENTS)[0]?.reason).toContain('ended without reading this signal');
});

it('the dead letter outlasts a broker outage and a crash', async () => {
  await using fleet = await shipping();
  await fleet.advanceBy(seconds(1));
  const endOutage = fleet.isolateBroker();
  await fleet.signal(1);
  await fleet.advanceBy(seconds(10));
  fleet.worker(1).crash();
  endOutage();
  await fleet.restart();

  expect(await fleet.letters()).toEqual([1]);
});

it.each<[string, Code]>([
  ['a wait', (flow) => flow.signal('note')],
  ['a batch', (flow) => flow.collect('note', { maxItems: 1 })],
])('a repeat of a signal that %s has read leaves no dead letter', async (_, code) => {
  await using fleet = await shipping(async (flow) => (await flow.step('first', () => 1), code(flow)));
  const at = new Date(0);
  await fleet.signal({ a: 1, at });
  await fleet.advanceBy(seconds(1));
  await fleet.signal({ at, a: 1 });

  expect(await fleet.letters()).toEqual([]);
});

it('equal unread signals leave one dead letter, and an optional one leaves none', async () => {
  await using fleet = await shipping();
  for (const payload of [1, 1, 2]) await fleet.signal(payload);
  await fleet.signal(3, { requireRunning: false });

  expect(await fleet.letters()).toEqual([1, 2]);
});

it('a failed run keeps its unread signals for a retry', async () => {
  await using fleet = await shipping((flow) =>
    flow.sleep('wait', seconds(5)).then(() => Promise.reject(new Error('no'))),
  );
  await fleet.signal(1);

  expect(await fleet.letters()).toEqual([]);
});

it('a signal without a payload is no repeat of a wait that has timed out', async () => {
  await using fleet = await shipping((flow) => flow.signal('note', { timeoutMs: seconds(1) }));
  await fleet.advanceBy(seconds(2));
  await fleet.signal(undefined);

  expect(await fleet.letters()).toEqual([undefined]);
});

it('a signal stays optional in a retry', async () => {
  let hasBug = true;
  const check: Code = async (flow) => {
    await flow.sleep('wait', seconds(5));
    await flow.step('check', () => (hasBug ? poison('a bug') : null));
  };
  await using fleet = await shipping(check);
  await fleet.signal(1, { requireRunning: false });
  await fleet.signal(2);
  await fleet.advanceBy(minutes(1));
  hasBug = false;
  await fleet.workflows.retry('order', 'a');

  expect(await fleet.letters()).toEqual([2]);
});
