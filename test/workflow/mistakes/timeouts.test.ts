// A timeout does not undo an order that only waits for the correction of a mistake.
import { minutes, poison } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { Shop, startOrder, workflow } from '../sagas/saga-kit.js';

type Ending = (flow: ExtendedFlow, isFixed: boolean) => unknown;

const BOUNDS = { timeoutMs: minutes(10), graceMs: minutes(1) };

class Parcel {
  readonly grams = 500;

  get kilograms(): number {
    return this.grams / 1_000;
  }
}

const mailing: Ending = (flow, isFixed) => {
  const mail = flow.step('mail', () => poison('no address'));
  if (isFixed) mail.catch(() => undefined);
};
const rating: Ending = (flow, isFixed) => flow.publish('ratings', { stars: isFixed ? null : NaN });

function orderWith(ending: Ending, shop: Shop, isFixed: boolean) {
  return defineWorkflow({
    ...BOUNDS,
    name: 'order',
    version: 1,
    input: z.unknown(),
    ...(isFixed && { patches: { current: ['survey'] } }),
    run: async (flow): Promise<unknown> => {
      await shop.book(flow, 'charge');
      await ending(flow, isFixed);
      return 'done';
    },
  });
}

it.each<[string, Ending]>([
  ['a failure that nothing awaits', mailing],
  ['NaN in a message', rating],
  ['epoch seconds as a date', (flow, isFixed) => flow.sleep('pack', new Date(isFixed ? 1.7e12 : 1.7e9))],
  ['a patch that is not listed', (flow) => flow.patched('survey')],
  [
    'a lost getter',
    async (flow, isFixed) => (await flow.step('weigh', () => new Parcel()))[isFixed ? 'grams' : 'kilograms'],
  ],
])('a run that %s has blocked outlasts its grace period, and completes after the fix', async (_, ending) => {
  const shop = new Shop();
  const { fleet, statusAfter } = await startOrder(orderWith(ending, shop, false));
  expect(await statusAfter(minutes(30))).toBe('blocked');

  await fleet.deploy(running(orderWith(ending, shop, true)));

  expect([await statusAfter(minutes(15)), shop.effects]).toEqual(['completed', ['charge']]);
});

it('a corrected run has the rest of its timeout', async () => {
  const shop = new Shop();
  const waiting: Ending = async (flow, isFixed) => {
    await flow.sleep('pack', minutes(4));
    await rating(flow, isFixed);
    await flow.signal('delivered');
  };
  const { fleet, statusAfter } = await startOrder(orderWith(waiting, shop, false));
  expect(await statusAfter(minutes(30))).toBe('blocked');

  await fleet.deploy(running(orderWith(waiting, shop, true)));

  expect(await statusAfter(minutes(5))).toBe('running');
  expect([await statusAfter(minutes(2)), shop.effects]).toEqual(['cancelled', ['charge', 'undo charge']]);
});

it.each<[string, Ending, string]>([
  ['outlasts its grace period if a mistake has blocked its child', mailing, 'running'],
  ['times out if its child throws a TypeError', () => Promise.reject(new TypeError('no address')), 'cancelled'],
])('a parent %s', async (_, ending, status) => {
  const shop = new Shop();
  const shipping = workflow('shipping', async (flow) => void (await ending(flow, false)));
  const order = orderWith((flow) => flow.child(shipping, null), shop, false);
  const { statusAfter } = await startOrder(order, shipping);

  expect(await statusAfter(minutes(30))).toBe(status);
});
