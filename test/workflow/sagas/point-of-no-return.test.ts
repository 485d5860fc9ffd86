// A step with `compensate: 'impossible'` goes on until it has a result, and nothing is undone once it has succeeded.
import { hours, minutes, poison, seconds } from 'pulsework';
import { Workflow, workflowContract, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';
import { Shop, startOrder, workflow } from './saga-kit.js';

type Body = (flow: ExtendedFlow, shop: Shop) => Promise<unknown>;

const IMPOSSIBLE = { compensate: 'impossible' } as const;
const UNNECESSARY = { compensate: 'unnecessary' } as const;
const ship: Body = (flow, shop) => flow.step('ship', shop.call('ship'), IMPOSSIBLE);
const shipAndWait: Body = (flow, shop) => ship(flow, shop).then(() => flow.sleep('transit', hours(1)));

/** Charges, and then runs `body`. @param silent the services that lose their answers at first */
async function startSaga(body: Body, silent: readonly string[] = [], options?: Parameters<typeof workflow>[2]) {
  const shop = new Shop();
  for (const service of silent) shop.silent.add(service);
  const order = workflow('order', (flow) => shop.book(flow, 'charge').then(() => body(flow, shop)), options);
  const shipping = workflow('shipping', (flow) => shipAndWait(flow, shop));
  const payment = workflow('payment', (flow) => shop.book(flow, 'capture').then(() => flow.sleep('settle', hours(1))));
  return { shop, ...(await startOrder(order, shipping, payment)) };
}

describe('past the point of no return', () => {
  it('`cancel()` rejects, and the run completes', async () => {
    const { shop, handle, statusAfter, format, replay } = await startSaga(shipAndWait);

    await expect(handle().cancel()).rejects.toMatchObject({ code: 'WORKFLOW_IRREVERSIBLE' });

    expect([await statusAfter(), shop.effects, await format()]).toEqual(['completed', ['charge', 'ship'], 9]);
    await replay();
  });

  it('a forced cancellation fails the run, and a retry finishes it', async () => {
    const { shop, handle, statusAfter } = await startSaga(shipAndWait);

    await handle().cancel({ force: true });

    expect(await statusAfter(seconds(5))).toBe('failed');
    expect((await handle().describe())?.error?.code).toBe('WORKFLOW_IRREVERSIBLE');
    await handle().retry();
    await expect(handle().cancel()).rejects.toMatchObject({ code: 'WORKFLOW_IRREVERSIBLE' });
    expect([await statusAfter(), shop.effects]).toEqual(['completed', ['charge', 'ship']]);
  });

  it('a timeout fails the run, and undoes nothing', async () => {
    const { shop, statusAfter } = await startSaga(shipAndWait, [], { timeoutMs: minutes(5) });

    expect([await statusAfter(), shop.effects]).toEqual(['failed', ['charge', 'ship']]);
  });

  it('a failure keeps the steps before and after that point, and a retry ships once', async () => {
    const { shop, handle, statusAfter } = await startSaga(async (flow, each) => {
      await ship(flow, each);
      await each.book(flow, 'insure');
      await flow.step('invoice', () => flow.run > 1 || poison('no printer'), UNNECESSARY);
    });
    expect(await statusAfter(seconds(5))).toBe('failed');

    await handle().retry();

    expect([await statusAfter(), shop.calls]).toEqual(['completed', ['charge', 'ship', 'insure']]);
  });

  it('a timeout does not cancel a child, which would undo its steps, and a retry keeps its work', async () => {
    const { shop, handle, statusAfter, replay } = await startSaga(
      (flow, each) => ship(flow, each).then(() => flow.child('payment', null, each.undo('payment'))),
      [],
      { timeoutMs: minutes(40) },
    );
    expect(await statusAfter(minutes(45))).toBe('failed');
    await statusAfter(minutes(30));
    await replay();

    await handle().retry();

    expect([await statusAfter(), shop.effects]).toEqual(['completed', ['charge', 'ship', 'capture']]);
  });

  it('a replacement that waits for the run can be cancelled', async () => {
    const { shop, fleet, statusAfter } = await startSaga(shipAndWait, [], { idReuse: 'after-end' });
    const next = await fleet.workflows.start('order', { id: 'A', input: null, ifRunning: 'replace' });

    await next.cancel();

    expect([await statusAfter(hours(3)), shop.effects]).toEqual(['completed', ['charge', 'ship']]);
  });

  it('a later scope still undoes its own steps', async () => {
    const { shop, statusAfter } = await startSaga(async (flow, each) => {
      await ship(flow, each);
      const insure = () => each.book(flow, 'insure').then(() => Promise.reject(flow.failure('too dear')));
      await flow.scope('extras', insure).catch(() => undefined);
    });

    expect([await statusAfter(), shop.effects]).toEqual(['completed', ['charge', 'ship', 'insure', 'undo insure']]);
  });

  it('the run after `continueAsNew` can be cancelled', async () => {
    const { shop, handle, statusAfter } = await startSaga((flow, each) =>
      flow.run === 1 ? ship(flow, each).then(() => flow.continueAsNew(null)) : flow.sleep('month', hours(720)),
    );

    await handle().cancel();

    expect([await statusAfter(), shop.effects]).toEqual(['cancelled', ['charge', 'ship', 'charge', 'undo charge']]);
  });
});

describe('a stop during the step', () => {
  it.each(['cancellation', 'timeout'])('is too late if it is a %s', async (stop) => {
    const options = stop === 'timeout' ? { timeoutMs: minutes(1) } : {};
    const { shop, handle, statusAfter, replay } = await startSaga(ship, ['ship'], options);
    if (stop === 'cancellation') await handle().cancel();
    expect(await statusAfter(minutes(5))).toBe('running');

    shop.silent.clear();

    expect([await statusAfter(), shop.effects]).toEqual(['completed', ['charge', 'ship']]);
    await replay();
  });

  it("is too late if it is a scope's deadline", async () => {
    const { shop, statusAfter } = await startSaga(
      (flow, each) => flow.scope('send', () => ship(flow, each), { timeoutMs: minutes(1) }),
      ['ship'],
    );
    await statusAfter(minutes(5));

    shop.silent.clear();

    expect([await statusAfter(), shop.effects]).toEqual(['completed', ['charge', 'ship']]);
  });

  it("does not refund if a step with onCancel: 'finish' uses up its attempts after a scope's deadline", async () => {
    const options = { ...IMPOSSIBLE, onCancel: 'finish' } as const;
    const { shop, handle, statusAfter } = await startSaga(
      (flow, each) =>
        flow.scope('send', () => flow.step('ship', each.call('ship'), options), { timeoutMs: minutes(1) }),
      ['ship'],
    );
    expect([await statusAfter(), shop.effects]).toEqual(['stuck', ['charge', 'ship']]);

    shop.silent.clear();
    await handle().retry();

    expect([await statusAfter(), shop.effects]).toEqual(['completed', ['charge', 'ship']]);
  });

  it('fails the run if it has ended another branch', async () => {
    const { shop, handle, statusAfter } = await startSaga(
      (flow, each) => flow.all([ship(flow, each), flow.signal('rated')]),
      ['ship'],
    );
    await handle().cancel();
    await statusAfter(minutes(5));

    shop.silent.clear();

    expect([await statusAfter(), shop.effects]).toEqual(['failed', ['charge', 'ship']]);
  });

  it('does not cancel a child beside the step', async () => {
    const { shop, handle, statusAfter, replay } = await startSaga(
      (flow, each) => flow.all([ship(flow, each), flow.child('payment', null)]),
      ['ship'],
    );
    await handle().cancel();
    await statusAfter(minutes(5));

    shop.silent.clear();

    expect([await statusAfter(), shop.effects]).toEqual(['completed', ['charge', 'ship', 'capture']]);
    await replay();
  });

  it('cancels that child once the step has had no effect', async () => {
    const { shop, handle, statusAfter } = await startSaga(
      (flow, each) => flow.all([ship(flow, each), flow.child('payment', null)]),
      ['ship'],
    );
    await handle().cancel();
    await statusAfter(minutes(5));
    shop.declining.add('ship');

    expect(await statusAfter(minutes(10))).toBe('cancelled');
    expect(shop.effects.slice(-2)).toEqual(['undo capture', 'undo charge']);
  });

  it.each([
    { result: 'succeeds', isDeclined: false, status: 'failed', undone: [] },
    { result: 'has no effect', isDeclined: true, status: 'cancelled', undone: ['undo insure', 'undo charge'] },
  ])('delays the rollback of a scope beside the step, which then $result', async ({ isDeclined, status, undone }) => {
    const { shop, handle, statusAfter, replay } = await startSaga(
      (flow, each) => {
        const insure = () => each.book(flow, 'insure').then(() => flow.signal('confirmed'));
        return flow.all([ship(flow, each), flow.scope('extras', insure)]);
      },
      ['ship'],
    );
    await handle().cancel();
    await statusAfter(minutes(5));
    expect(shop.effects).toEqual(['charge', 'ship', 'insure']);

    shop.silent.clear();
    if (isDeclined) shop.declining.add('ship');

    expect([await statusAfter(), shop.effects]).toEqual([status, ['charge', 'ship', 'insure', ...undone]]);
    await replay();
  });

  it('is seen by the attempt that follows a crash', async () => {
    const { shop, fleet, statusAfter } = await startSaga((flow, each) =>
      flow.step(
        'ship',
        (step) => {
          if (step.attempt === 1) return new Promise<never>(() => undefined);
          return step.isRollbackPending ? poison('not shipped') : each.call('ship')(step);
        },
        IMPOSSIBLE,
      ),
    );
    const client = await fleet.connectClient([workflowContract({ name: 'order', version: 1, input: z.unknown() })]);
    fleet.worker(1).crash();

    await fleet.run(client.cancel('order', 'A'));
    await fleet.worker(1).restart();

    expect([await statusAfter(), shop.effects]).toEqual(['cancelled', ['charge', 'undo charge']]);
  });

  it('refunds the order if the step sees the rollback, and finds no earlier attempt', async () => {
    const seen: boolean[] = [];
    const { shop, handle, statusAfter } = await startSaga((flow) =>
      flow.step(
        'ship',
        ({ isRollbackPending }) => {
          seen.push(isRollbackPending);
          return isRollbackPending ? poison('not shipped') : Promise.reject(new Error('connection refused'));
        },
        IMPOSSIBLE,
      ),
    );

    await handle().cancel();

    expect([await statusAfter(), shop.effects]).toEqual(['cancelled', ['charge', 'undo charge']]);
    expect([seen[0], seen.at(-1)]).toEqual([false, true]);
  });
});

it("the step is held in spite of onStepExhausted: 'fail'", async () => {
  const { shop, handle, statusAfter } = await startSaga(ship, ['ship'], { onStepExhausted: 'fail' });
  expect(await statusAfter()).toBe('stuck');
  shop.silent.clear();

  await handle().retry();

  expect([await statusAfter(), shop.effects]).toEqual(['completed', ['charge', 'ship']]);
});

describe('a scope that has shipped fails the run, so that no fallback ships again,', () => {
  const fallback: Body = (flow, shop) => flow.step('post', shop.call('post'), IMPOSSIBLE);

  it.each<[string, Body]>([
    [
      'if it throws',
      (flow, shop) =>
        flow
          .scope('send', () => ship(flow, shop).then(() => Promise.reject(flow.failure('no label'))))
          .catch(() => fallback(flow, shop)),
    ],
    [
      'if it times out',
      (flow, shop) =>
        flow.scope('send', () => shipAndWait(flow, shop), { timeoutMs: minutes(1) }).catch(() => fallback(flow, shop)),
    ],
    [
      'if it loses a race',
      async (flow, shop) => {
        const send = flow.scope('send', () => shipAndWait(flow, shop));
        await flow.race({ send, late: flow.sleep('patience', minutes(1)) }).catch(() => undefined);
        await fallback(flow, shop);
      },
    ],
    [
      'if it loses a race, and its child has shipped',
      async (flow, shop) => {
        const send = flow.scope('send', () => flow.child('shipping', null));
        await flow.race({ send, late: flow.sleep('patience', minutes(1)) });
        await fallback(flow, shop);
      },
    ],
  ])('%s', async (_, body) => {
    const { shop, statusAfter, replay } = await startSaga(body);

    expect([await statusAfter(), shop.effects]).toEqual(['failed', ['charge', 'ship']]);
    await replay();
  });
});

describe('a race that waits for the child of its loser', () => {
  async function startRace(timeouts: { readonly run?: number; readonly scope?: number }) {
    const shop = new Shop();
    const slow = workflow('slow', (flow) => flow.signal('never').catch(() => flow.sleep('clean up', minutes(10))));
    const raceAndShip = async (flow: ExtendedFlow) => {
      const express = flow.scope('express', () => flow.child(slow, null));
      await flow.race({ express, late: flow.sleep('patience', seconds(1)) });
      await flow.sleep('cooling-off', hours(1));
      await ship(flow, shop);
    };
    const run = async (flow: ExtendedFlow) => {
      await shop.book(flow, 'charge');
      await flow.scope('fulfil', () => raceAndShip(flow), { timeoutMs: timeouts.scope });
    };
    return { shop, ...(await startOrder(workflow('order', run, { timeoutMs: timeouts.run }), slow)) };
  }

  it.each([
    { stop: 'cancellation', timeouts: {}, end: 'cancelled' },
    { stop: "workflow's timeout", timeouts: { run: minutes(1) }, end: 'cancelled' },
    { stop: "scope's deadline", timeouts: { scope: minutes(1) }, end: 'failed' },
  ])('passes on a $stop', async ({ stop, timeouts, end }) => {
    const { shop, handle, statusAfter, replay } = await startRace(timeouts);

    if (stop === 'cancellation') await handle().cancel();

    expect([await statusAfter(), shop.effects]).toEqual([end, ['charge', 'undo charge']]);
    await replay();
  });
});

describe('a child that has shipped', () => {
  it('commits its parent, whose cancellation has come too late', async () => {
    const { shop, handle, statusAfter } = await startSaga((flow) => flow.child('shipping', null));

    await handle().cancel();

    expect([await statusAfter(), shop.effects]).toEqual(['completed', ['charge', 'ship']]);
  });

  it('logs the cancellation that it has left unread', async () => {
    const { fleet, handle, statusAfter } = await startSaga((flow) => flow.child('shipping', null));

    await handle().cancel();
    await statusAfter();

    expect(fleet.logs.filter(({ message }) => message.includes('did not act on a cancellation'))).toMatchObject([
      { level: 'warn', fields: { workflow: 'shipping' } },
    ]);
  });

  it('keeps the attribute that makes release 2.0.0 ask an operator, if it continues as new', async () => {
    const shop = new Shop();
    const shipping = workflow('shipping', (flow) =>
      flow.run === 1 ? ship(flow, shop).then(() => flow.continueAsNew(null)) : flow.sleep('transit', hours(1)),
    );
    const order = workflow('order', async (flow) => {
      await shop.book(flow, 'charge');
      await flow.child(shipping, null, { id: 'S' });
      throw flow.failure('no invoice');
    });
    const { fleet, statusAfter } = await startOrder(order, shipping);

    const child = await fleet.workflows.describe(shipping, 'S');

    expect(child?.attributes).toHaveProperty(['pulsework.compensations']);
    expect([await statusAfter(), shop.effects]).toEqual(['failed', ['charge', 'ship']]);
  });

  it("does not commit a parent for which it is 'unnecessary'", async () => {
    const { shop, handle, statusAfter } = await startSaga(async (flow) => {
      await flow.child('shipping', null, UNNECESSARY);
      await flow.signal('next');
    });
    await statusAfter();

    await handle().cancel();

    expect([await statusAfter(), shop.effects]).toEqual(['cancelled', ['charge', 'ship', 'undo charge']]);
  });
});

it('the first item of a map commits the run, and the others ship in spite of a cancellation', async () => {
  const { shop, handle, statusAfter } = await startSaga(
    (flow, each) => flow.map('ship', ['box', 'crate'], (item, step) => each.call(item)(step), IMPOSSIBLE),
    ['crate'],
  );

  await expect(handle().cancel()).rejects.toMatchObject({ code: 'WORKFLOW_IRREVERSIBLE' });
  shop.silent.clear();

  expect([await statusAfter(), shop.effects]).toEqual(['completed', ['charge', 'box', 'crate']]);
});

it('a decorated class has a point of no return too', async () => {
  const shop = new Shop();
  @Workflow('order', { version: 1, input: z.null() })
  class Order {
    async run(flow: ExtendedFlow<Order>) {
      await flow.step('charge', shop.call('charge'), shop.undo('charge'));
      await flow.step('ship', shop.call('ship'), { compensate: 'impossible' });
      throw flow.failure('no invoice');
    }
  }
  const fleet = await startFleet(running(Order), { workers: 1 });

  await fleet.workflows.start(Order, { id: 'A', input: null });
  await fleet.advanceBy(minutes(1));

  expect([(await fleet.workflows.describe(Order, 'A'))?.status, shop.effects]).toEqual(['failed', ['charge', 'ship']]);
});

it('any other text as `compensate` blocks the run, and names the choices', async () => {
  const { statusAfter, question } = await startSaga((flow, shop) =>
    flow.step('ship', shop.call('ship'), { compensate: 'never' as 'impossible' }),
  );

  expect(await statusAfter(seconds(5))).toBe('blocked');
  expect(await question()).toMatch(/impossible.*unnecessary|unnecessary.*impossible/);
});
