// The deploys that the manual advises for sagas must not block a run that a stop has reached before them.
import { days, hours, minutes, poison, seconds } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { running } from '../../stories/support/story.js';
import { Shop, startOrder, workflow } from './saga-kit.js';

describe("a deploy that removes onCancel: 'rerun' from a step with `compensate`", () => {
  const charge = (shop: Shop, flow: ExtendedFlow, hasOption: boolean) =>
    flow.step('charge', shop.call('charge'), { ...shop.undo('charge'), ...(hasOption && { onCancel: 'rerun' }) });

  it('lets a run go on whose scope had timed out at that step', async () => {
    const shop = new Shop();
    const order = (hasOption: boolean) =>
      workflow('order', async (flow) => {
        await flow
          .scope('pay', () => charge(shop, flow, hasOption), { timeoutMs: seconds(10) })
          .catch(() => flow.step('invoice', shop.call('invoice')));
        await flow.sleep('deliver', days(1));
      });
    shop.silent.add('charge');
    const { fleet, statusAfter } = await startOrder(order(true));
    await statusAfter(seconds(20));
    shop.silent.clear();
    await statusAfter(hours(1));

    await fleet.deploy(running(order(false)));

    expect(await statusAfter(days(1))).toBe('completed');
    expect(shop.effects).toEqual(['charge', 'undo charge', 'invoice']);
  });

  it('refunds a cancelled run that waits for the result of that step', async () => {
    const shop = new Shop();
    const order = (hasOption: boolean) => workflow('order', (flow) => charge(shop, flow, hasOption));
    shop.silent.add('charge');
    const { fleet, handle, statusAfter } = await startOrder(order(true));
    await handle().cancel();
    await statusAfter(minutes(1));

    await fleet.deploy(running(order(false)));
    shop.silent.clear();

    expect(await statusAfter()).toBe('cancelled');
    expect(shop.effects).toEqual(['charge', 'undo charge']);
  });
});

describe.each(['rerun', 'finish'] as const)(
  "a deploy that gives 'impossible' to a step with onCancel: %s",
  (onCancel) => {
    const before = { compensate: () => poison('has shipped'), onCancel } as const;

    it.each([
      { stop: 'cancellation', after: { compensate: 'impossible' }, status: 'completed' },
      { stop: 'grace period', after: { compensate: 'impossible', onCancel }, status: 'failed' },
    ] as const)('does not refund a run that waits for its shipment after a $stop', async ({ stop, after, status }) => {
      const shop = new Shop();
      const limits = stop === 'grace period' ? { timeoutMs: seconds(20), graceMs: seconds(20) } : {};
      const order = (options: typeof before | typeof after) =>
        workflow(
          'order',
          async (flow) => {
            await shop.book(flow, 'charge');
            await flow.step('ship', shop.call('ship'), options);
          },
          limits,
        );
      shop.silent.add('ship');
      const { fleet, handle, statusAfter } = await startOrder(order(before));
      if (stop === 'cancellation') await handle().cancel();
      await statusAfter(minutes(1));

      await fleet.deploy(running(order(after)));
      shop.silent.clear();

      expect([await statusAfter(minutes(10)), shop.effects]).toEqual([status, ['charge', 'ship']]);
    });
  },
);

describe("a deploy that gives 'impossible' to a step in place of onCancel: 'stop'", () => {
  const before = { compensate: () => poison('has shipped'), onCancel: 'stop' } as const;
  const after = { compensate: 'impossible' } as const;
  type Options = typeof before | typeof after;

  it('asks before it refunds a cancelled run that waits for the reply of a remote step', async () => {
    const shop = new Shop();
    const order = (options: Options) =>
      workflow('order', async (flow) => {
        await shop.book(flow, 'charge');
        await flow.step('ship', { topic: 'shipments', input: 'A' }, options);
      });
    const { fleet, handle, statusAfter, question } = await startOrder(order(before));
    await handle().cancel();
    expect(await statusAfter(minutes(1))).toBe('running');

    await fleet.deploy(running(order(after)));
    await handle().signal('wake', null);

    expect([await statusAfter(minutes(10)), shop.effects]).toEqual(['stuck', ['charge']]);
    expect(await question()).toContain('Did step "ship" have its effect?');

    await fleet.deploy(running(order(after)));
    await fleet.workflows.markDone('order', 'A', 1);
    expect([await statusAfter(minutes(1)), shop.effects]).toEqual(['cancelled', ['charge', 'undo charge']]);
  });

  it('does not refund in a scope that has timed out during the shipment', async () => {
    const shop = new Shop();
    const order = (options: Options) =>
      workflow('order', (flow) => {
        const chargeAndShip = async () => {
          await shop.book(flow, 'charge');
          const hang = () => new Promise<never>(() => undefined);
          await flow.step('ship', (step) => (step.attempt === 1 ? hang() : shop.call('ship')(step)), options);
        };
        return flow.scope('send', chargeAndShip, { timeoutMs: seconds(10) });
      });
    const { fleet, statusAfter } = await startOrder(order(before));
    expect(await statusAfter(seconds(10))).toBe('running');

    await fleet.deploy(running(order(after)));

    expect([await statusAfter(minutes(10)), shop.effects]).toEqual(['stuck', ['charge', 'ship']]);
  });
});

describe('a deploy that adds `compensate` to `flow.child`', () => {
  it('undoes a child that had completed in spite of the cancellation', async () => {
    const shop = new Shop();
    const ticket = workflow('ticket', async (flow) => {
      await shop.book(flow, 'ticket');
      await flow.sleep('confirm', hours(1)).catch(() => undefined);
    });
    const order = (hasCompensate: boolean) =>
      workflow('order', async (flow) => {
        await shop.book(flow, 'charge');
        await flow.child(ticket, null, hasCompensate ? shop.undo('child') : {});
        await flow.step('mail', shop.call('mail'));
      });
    const { fleet, handle, statusAfter } = await startOrder(order(false), ticket);
    await handle().cancel();
    expect(await statusAfter(minutes(1))).toBe('stuck');

    await fleet.deploy(running(order(true), ticket));
    await handle().resume();

    expect(await statusAfter(minutes(1))).toBe('cancelled');
    expect(shop.effects).toEqual(['charge', 'ticket', 'undo child', 'undo charge']);
  });

  it('still asks about a child that the grace period has dropped', async () => {
    const shop = new Shop();
    const ticket = workflow('ticket', async (flow, name) => {
      await shop.book(flow, `ticket ${String(name)}`);
      if (name === 'bob') await flow.sleep('confirm', hours(1)).catch(() => flow.sleep('linger', days(1)));
    });
    const order = (hasCompensate: boolean) =>
      workflow(
        'order',
        async (flow) => {
          await shop.book(flow, 'charge');
          for (const name of ['ann', 'bob']) await flow.child(ticket, name, hasCompensate ? shop.undo(name) : {});
        },
        { timeoutMs: minutes(1), graceMs: minutes(1) },
      );
    const { fleet, handle, statusAfter } = await startOrder(order(false), ticket);
    expect(await statusAfter(minutes(5))).toBe('stuck');

    await fleet.deploy(running(order(true), ticket));
    await handle().resume();
    expect(await statusAfter(minutes(1))).toBe('stuck');
    await fleet.workflows.markDone('order', 'A', 2);

    expect(await statusAfter(minutes(1))).toBe('cancelled');
    expect(shop.effects.slice(-2)).toEqual(['undo ann', 'undo charge']);
  });
});
