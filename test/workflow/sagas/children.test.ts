// A saga waits for the children that it stops, and its rollback waits at a child whose work nothing undoes.
import { days, hours, minutes, seconds } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import type { ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it, vi } from 'vitest';
import { running } from '../../stories/support/story.js';
import { Shop, startOrder, workflow } from './saga-kit.js';

function ticketOrder(shop: Shop, hasCompensate: boolean = false) {
  const ticket = workflow('ticket', (flow) => shop.book(flow, 'ticket'));
  const order = workflow('order', async (flow) => {
    for (const name of ['ann', 'bob']) {
      await shop.book(flow, `charge ${name}`);
      await flow.child(ticket, name, hasCompensate ? shop.undo(`ticket ${name}`) : {});
    }
    throw flow.failure('sold out');
  });
  return [order, ticket] as const;
}

const undone = (shop: Shop) => shop.effects.filter((each) => each.startsWith('undo'));

const chargeThen = (shop: Shop, body: (flow: ExtendedFlow) => Promise<unknown>) =>
  workflow('order', async (flow) => {
    await shop.book(flow, 'charge');
    await body(flow);
    throw flow.failure('sold out');
  });

describe('a completed child with compensations', () => {
  it('keeps the rollback waiting, and one `markDone` settles all such children', async () => {
    const shop = new Shop();
    const { fleet, handle, statusAfter, question, replay } = await startOrder(...ticketOrder(shop));
    expect(await statusAfter(seconds(5))).toBe('stuck');
    expect(await question()).toContain('"pulsework workflows mark-done order A 3"');
    expect(undone(shop)).toEqual([]);
    await expect(fleet.workflows.markFailed('order', 'A', 3)).rejects.toThrow('mark it as done');
    await expect(handle().retry()).rejects.toThrow('is stuck');

    await fleet.workflows.markDone('order', 'A', { all: true });

    expect(await statusAfter(seconds(5))).toBe('failed');
    expect(undone(shop)).toEqual(['undo charge bob', 'undo charge ann']);
    await replay();
  });

  it('is asked about in turn if the operator answers one by one', async () => {
    const shop = new Shop();
    const { fleet, handle, statusAfter, question } = await startOrder(...ticketOrder(shop));

    await fleet.workflows.markDone('order', 'A', 3);

    expect(await statusAfter(seconds(5))).toBe('stuck');
    expect(await question()).toContain('"pulsework workflows mark-done order A 1"');
    expect(await handle().timeline()).toMatch(/done by hand\n.*waits, because child "ticket" is not undone/);
    expect(undone(shop)).toEqual([]);
  });

  it('runs again in a retry once an operator has undone it', async () => {
    const shop = new Shop();
    const { fleet, handle, statusAfter } = await startOrder(...ticketOrder(shop));
    await fleet.workflows.markDone('order', 'A', { all: true });
    await statusAfter(seconds(5));

    await handle().retry();

    await statusAfter(seconds(5));
    expect(shop.callsOf('ticket')).toBe(4);
  });

  it('is undone in its turn after a deploy adds `compensate`, unless an operator was faster', async () => {
    const shop = new Shop();
    const { fleet, handle, statusAfter } = await startOrder(...ticketOrder(shop));
    await fleet.workflows.markDone('order', 'A', 3);
    await fleet.deploy(running(...ticketOrder(shop, true)));

    await handle().resume();

    expect(await statusAfter(minutes(1))).toBe('failed');
    expect(undone(shop)).toEqual(['undo charge bob', 'undo ticket ann', 'undo charge ann']);
  });

  it('counts although the child has continued as new', async () => {
    const shop = new Shop();
    const ticket = workflow('ticket', async (flow, round) => {
      if (round === 0) await shop.book(flow, 'ticket');
      return round === 2 ? null : flow.continueAsNew(Number(round) + 1);
    });
    const order = chargeThen(shop, (flow) => flow.child(ticket, 0));
    const { statusAfter } = await startOrder(order, ticket);

    expect(await statusAfter(seconds(5))).toBe('stuck');
    expect(undone(shop)).toEqual([]);
  });

  it('holds a parent that has nothing else to undo', async () => {
    const shop = new Shop();
    const ticket = workflow('ticket', (flow) => shop.book(flow, 'ticket'));
    const order = workflow('order', async (flow) => {
      await flow.child(ticket, null);
      throw flow.failure('sold out');
    });
    const { statusAfter, format } = await startOrder(order, ticket);

    expect(await statusAfter(seconds(5))).toBe('stuck');
    expect(await format()).toBe(9);
  });
});

describe('a stopped child', () => {
  it('has undone its own steps before its parent undoes any', async () => {
    const shop = new Shop();
    shop.silent.add('ticket');
    const ticket = workflow('ticket', (flow) => shop.book(flow, 'ticket'));
    const order = chargeThen(shop, (flow) => flow.child(ticket, null));
    const { handle, statusAfter } = await startOrder(order, ticket);
    await handle().cancel();
    expect(await statusAfter(minutes(1))).toBe('running');

    shop.silent.clear();

    expect(await statusAfter(minutes(5))).toBe('cancelled');
    expect(undone(shop)).toEqual(['undo ticket', 'undo charge']);
  });

  it('is reported for as long as its cleanup holds up the rollback', async () => {
    const shop = new Shop();
    const rental = workflow('rental', (flow) => flow.signal('returned').catch(() => flow.sleep('grace', hours(2))));
    const order = chargeThen(shop, (flow) => flow.child(rental, null, { id: 'R' }));
    const { fleet, handle, statusAfter } = await startOrder(order, rental);
    const stalls = () =>
      fleet.workers.flatMap(({ runtime }) => runtime.stalls()).filter(({ subkind }) => subkind === 'workflow');
    await statusAfter(minutes(15));
    expect(await handle().timeline()).toMatch(/waits for child "rental"$/);
    await handle().cancel();
    await statusAfter(minutes(4));
    expect(stalls()).toEqual([]);
    expect(await handle().timeline()).toContain('waits for child "rental" to stop, before it undoes anything');

    for (const waitMs of [minutes(8), minutes(60)]) {
      expect(await statusAfter(waitMs)).toBe('running');
      expect(JSON.stringify(stalls())).toMatch(/rental.{3,5}R.*pulsework workflows show/);
    }
    expect(JSON.stringify(fleet.logs)).toContain('undoes nothing until its child');

    expect(await statusAfter()).toBe('cancelled');
    expect(undone(shop)).toEqual(['undo charge']);
    expect(stalls()).toEqual([]);
  });

  it('is reported only while its parent waits for nothing else', async () => {
    const rental = workflow('rental', (flow) => flow.signal('returned').catch(() => flow.sleep('grace', hours(2))));
    const order = chargeThen(new Shop(), async (flow) => {
      const rent = flow.scope('rent', () => flow.child(rental, null, { id: 'R' }));
      await flow.sleep('patience', minutes(1));
      rent.cancel();
      await flow.signal('bought');
      await rent;
    });
    const { fleet, handle, statusAfter } = await startOrder(order, rental);
    const stalls = () =>
      fleet.workers.flatMap(({ runtime }) => runtime.stalls()).filter(({ subkind }) => subkind === 'workflow');

    await statusAfter(minutes(30));
    expect(stalls()).toEqual([]);

    await handle().signal('bought');
    await statusAfter(minutes(10));
    expect(JSON.stringify(stalls())).toMatch(/rental.{3,5}R.*pulsework workflows show/);
  });

  it('does not slow a test down by a cleanup of many days', async () => {
    const shop = new Shop();
    const rental = workflow('rental', (flow) => flow.signal('returned').catch(() => flow.sleep('grace', days(2))));
    const order = chargeThen(shop, (flow) => flow.child(rental, null, { id: 'R' }));
    await using test = await testWorkflow([order, rental]);
    await test.start(order, { id: 'A', input: null });
    await test.cancel(order, 'A');
    const advanceBy = vi.spyOn(test.clock, 'advanceBy');

    await expect(test.result(order, 'A')).rejects.toMatchObject({ code: 'WORKFLOW_CANCELLED' });

    expect(undone(shop)).toEqual(['undo charge']);
    expect(advanceBy.mock.calls.filter(([ms]) => Number(ms) >= minutes(1)).length).toBeLessThan(20);
  });

  it('is reported for as long as no worker runs it', async () => {
    const shop = new Shop();
    const order = chargeThen(shop, (flow) => flow.child('review', null, { id: 'R' }));
    const { fleet, handle, statusAfter } = await startOrder(order);
    const stalls = () =>
      fleet.workers.flatMap(({ runtime }) => runtime.stalls()).filter(({ subkind }) => subkind === 'workflow');
    await handle().cancel();
    await statusAfter(minutes(4));
    expect(stalls()).toEqual([]);

    for (const waitMs of [minutes(8), minutes(60)]) {
      expect(await statusAfter(waitMs)).toBe('running');
      expect(JSON.stringify(stalls())).toContain('start a worker that runs');
    }

    await fleet.deploy(
      running(
        order,
        workflow('review', (flow) => flow.sleep('read', minutes(5))),
      ),
    );
    expect(await statusAfter()).toBe('cancelled');
    expect(undone(shop)).toEqual(['undo charge']);
    expect(stalls()).toEqual([]);
  });
});
