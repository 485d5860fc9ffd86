// A timeout does not undo an order that only waits for the correction of a mistake.
import { hours, minutes, poison, success, textCodec, topic } from 'pulsework';
import { defineWorkflow, type ExtendedFlow, type ScopeOptions } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { Shop, startOrder, workflow } from '../sagas/saga-kit.js';

type Ending = (flow: ExtendedFlow, isFixed: boolean) => unknown;

const BOUNDS = { timeoutMs: minutes(10), graceMs: minutes(1) };
const notes = topic('notes', { codec: textCodec, tombstones: true });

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
  [
    'NaN in the message of a step',
    (flow, isFixed) => flow.step('rate', () => success(topic('ratings').message({ stars: isFixed ? null : NaN }))),
  ],
  ['an empty string for a table', (flow, isFixed) => flow.publish(notes, isFixed ? null : '', { key: 'tea' })],
  [
    'an empty string for a table in the message of a step',
    (flow, isFixed) => flow.step('clear', () => success(notes.message(isFixed ? null : '', { key: 'tea' }))),
  ],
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
  [
    'times out, and asks about its child, if that throws a TypeError',
    () => Promise.reject(new TypeError('no')),
    'stuck',
  ],
])('a parent %s', async (_, ending, status) => {
  const shop = new Shop();
  const shipping = workflow('shipping', async (flow) => {
    await ending(flow, false);
  });
  const order = orderWith((flow) => flow.child(shipping, null), shop, false);
  const { statusAfter } = await startOrder(order, shipping);

  expect(await statusAfter(minutes(30))).toBe(status);
});

describe.each<ScopeOptions>([{ timeoutMs: minutes(10) }, BOUNDS])('a scope with %o', (bounds) => {
  function release(shop: Shop, work: Ending, isFixed: boolean, place: 'child' | 'grandchild' | 'run' | 'sibling') {
    const shipping = workflow('shipping', async (flow) => {
      await work(flow, isFixed);
    });
    const parcel = workflow('parcel', (flow) => flow.child(shipping, null));
    const order = workflow('order', async (flow) => {
      await shop.book(flow, 'charge');
      if (place === 'sibling') flow.child(shipping, null).catch(() => undefined);
      const inScope = {
        child: () => flow.child(shipping, null),
        grandchild: () => flow.child(parcel, null),
        run: () => work(flow, isFixed),
        sibling: () => flow.signal('delivered'),
      };
      await flow.scope(
        'delivery',
        async () => {
          await inScope[place]();
        },
        bounds,
      );
    });
    return [order, shipping, parcel] as const;
  }

  const ratedAndPacked: Ending = async (flow, isFixed) => {
    await flow.step('label', () => null);
    await rating(flow, isFixed);
    await flow.sleep('pack', minutes(8));
  };

  it.each(['child', 'grandchild', 'run'] as const)('waits for the fix of a mistake in its %s', async (place) => {
    const shop = new Shop();
    const { fleet, statusAfter, format } = await startOrder(...release(shop, ratedAndPacked, false, place));
    expect(await statusAfter(hours(3))).toBe(place === 'run' ? 'blocked' : 'running');

    await fleet.deploy(running(...release(shop, ratedAndPacked, true, place)));

    expect([await statusAfter(minutes(20)), shop.effects]).toEqual(['completed', ['charge']]);
    expect(await format()).toBe(8);
  });

  it('starts again although the blocked run was paused for the fix', async () => {
    const shop = new Shop();
    const { fleet, statusAfter } = await startOrder(...release(shop, ratedAndPacked, false, 'run'));
    await statusAfter(hours(3));
    await fleet.workflows.pause('order', 'A');
    await statusAfter(minutes(1));

    await fleet.deploy(running(...release(shop, ratedAndPacked, true, 'run')));
    await fleet.workflows.unpause('order', 'A');

    expect([await statusAfter(minutes(20)), shop.effects]).toEqual(['completed', ['charge']]);
  });

  it.each(['child', 'run'] as const)('times out after the fix if its %s then takes too long', async (place) => {
    const shop = new Shop();
    const hanging: Ending = async (flow, isFixed) => {
      await ratedAndPacked(flow, isFixed);
      await flow.signal('delivered');
    };
    const { fleet, statusAfter, handle } = await startOrder(...release(shop, hanging, false, place));
    await statusAfter(hours(3));
    const { journal } = await handle().history();

    await fleet.deploy(running(...release(shop, hanging, true, place)));

    expect(journal.length).toBeLessThan(25);
    expect(await statusAfter(minutes(9))).toBe('running');
    expect([await statusAfter(minutes(70)), shop.effects]).toEqual(['failed', ['charge', 'undo charge']]);
  });

  it.each<[string, Ending, 'child' | 'sibling']>([
    ['is slow', (flow) => flow.sleep('pack', hours(1)), 'child'],
    ['is blocked outside the scope', rating, 'sibling'],
  ])('times out in time if a child %s', async (_, work, place) => {
    const { statusAfter, handle } = await startOrder(...release(new Shop(), work, false, place));
    await statusAfter(minutes(10));

    const { journal } = await handle().history();
    expect(journal).toContainEqual(
      expect.objectContaining({ note: { kind: 'scope', name: 'delivery', outcome: 'timed out' } }),
    );
  });
});
