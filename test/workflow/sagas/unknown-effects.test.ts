// A rollback waits at a step that may have had its effect, and a retry goes forward from there with the step's key.
import { dependencyDown, minutes, poison, retry, seconds } from 'pulsework';
import { memoryWorkflowStore, type ExtendedFlow, type ExtendedStep, type StepOptions } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { describeRerun } from '../../../src/tools/operations/workflows/rerun-warnings.js';
import { running, startFleet } from '../../stories/support/story.js';
import { withCleanup } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { Shop, startOrder, workflow } from './saga-kit.js';

type Body = (flow: ExtendedFlow, shop: Shop) => Promise<unknown>;

const ship = (flow: ExtendedFlow, shop: Shop, options?: StepOptions<string>) =>
  flow.step('ship', shop.call('ship'), options);

function orderOf(shop: Shop, body: Body, options?: Parameters<typeof workflow>[2]) {
  return workflow('order', (flow) => shop.book(flow, 'charge').then(() => body(flow, shop)), options);
}

/** Charges, and then runs `body` while the courier's answers are lost. */
async function startShipping(body: Body, options?: Parameters<typeof workflow>[2]) {
  const shop = new Shop();
  shop.silent.add('ship');
  const shipping = workflow('shipping', (flow) => ship(flow, shop));
  const fulfilment = workflow('fulfilment', (flow) => flow.child(shipping, null));
  return { shop, ...(await startOrder(orderOf(shop, body, options), shipping, fulfilment)) };
}

/** Ships, and ends the attempt with `lose` if the courier does not answer. */
function shipOr(lose: (step: ExtendedStep) => unknown): Body {
  return (flow, shop) =>
    flow.step('ship', (step) => {
      try {
        return shop.call('ship')(step);
      } catch {
        return lose(step);
      }
    });
}

const hang = ({ signal }: ExtendedStep) =>
  new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('aborted'))));

const TIMEOUT = { timeoutMs: minutes(2) };
const CASES: readonly { name: string; body: Body; options?: typeof TIMEOUT; end: string }[] = [
  { name: 'uses up its attempts', body: ship, end: 'failed' },
  { name: 'does so in a child', body: (flow) => flow.child('shipping', null), end: 'failed' },
  { name: 'does so in a grandchild', body: (flow) => flow.child('fulfilment', null), end: 'failed' },
  { name: 'does so in a scope', body: (flow, shop) => flow.scope('send', () => ship(flow, shop)), end: 'failed' },
  { name: 'is stopped by the timeout', body: ship, options: TIMEOUT, end: 'cancelled' },
  { name: 'hangs in its first attempt until the timeout', body: shipOr(hang), options: TIMEOUT, end: 'cancelled' },
  {
    name: 'reports an outage until the timeout',
    body: shipOr(() => dependencyDown('courier')),
    options: TIMEOUT,
    end: 'cancelled',
  },
  {
    name: 'is stopped by the timeout in a child',
    body: (flow) => flow.child('shipping', null),
    options: TIMEOUT,
    end: 'cancelled',
  },
  {
    name: "is stopped by a scope's deadline",
    body: (flow, shop) => flow.scope('send', () => ship(flow, shop), TIMEOUT),
    end: 'failed',
  },
];

describe.each(CASES)('a step that $name', ({ body, options, end }) => {
  it('keeps the rollback waiting, and a retry goes forward with its key', async () => {
    const { shop, handle, statusAfter, question, format, replay } = await startShipping(body, options);
    expect(await statusAfter(minutes(15))).toBe('stuck');
    expect(await question()).toContain(`idempotency key ${shop.keyOf('ship')}.`);
    expect(await question()).toContain('have its effect? The saga waits for the answer. Ask');
    expect(await question()).toContain('"pulsework workflows retry order A"');
    expect(await format()).toBe(8);
    await replay();
    shop.silent.clear();

    await handle().retry();

    expect(await statusAfter(minutes(1))).toBe('completed');
    expect(shop.effects).toEqual(['charge', 'ship']);
  });

  it('lets the rollback continue after `markFailed`, but not after a resume', async () => {
    const { shop, fleet, handle, statusAfter, replay } = await startShipping(body, options);
    await statusAfter(minutes(15));
    await expect(fleet.run(handle().resume())).rejects.toThrow('is still stuck');
    expect(await statusAfter(seconds(5))).toBe('stuck');

    await fleet.workflows.markFailed('order', 'A', { all: true });

    expect(await statusAfter(seconds(5))).toBe(end);
    expect(shop.effects).toEqual(['charge', 'ship', 'undo charge']);
    await replay();
  });
});

it('the question about a child counts its other steps in doubt', async () => {
  const shop = new Shop();
  shop.silent.add('ship');
  const shipping = workflow('shipping', async (flow) => {
    await ship(flow, shop).catch(() => ship(flow, shop));
  });
  const order = orderOf(shop, (flow) => flow.child(shipping, null));
  const { statusAfter, question } = await startOrder(order, shipping);

  expect(await statusAfter(minutes(30))).toBe('stuck');
  expect(await question()).toContain("The same holds for 1 more of the child's steps.");
});

it('a step that the grace period has dropped beside a finished one needs one answer, also after a crash', async () => {
  const courier = Promise.withResolvers<void>();
  const { shop, fleet, statusAfter, replay } = await startShipping(
    (flow) => flow.all([flow.step('ship', () => courier.promise), flow.step('insure', () => new Promise(() => {}))]),
    { timeoutMs: minutes(1), graceMs: minutes(1) },
  );
  await statusAfter(minutes(1));
  courier.resolve();
  expect(await statusAfter(minutes(15))).toBe('stuck');
  fleet.worker(1).crash();
  await fleet.worker(1).restart();

  await fleet.workflows.markFailed('order', 'A', { all: true });

  expect([await statusAfter(), shop.effects]).toEqual(['cancelled', ['charge', 'undo charge']]);
  await replay();
});

it('a timeout keeps the rollback waiting at a remote step that has no answer', async () => {
  const { shop, statusAfter, question } = await startShipping(
    (flow) => flow.step('ship', { topic: 'shipments', input: null }),
    TIMEOUT,
  );

  expect(await statusAfter(minutes(15))).toBe('stuck');
  expect(await question()).toContain('"pulsework workflows retry order A"');
  expect(shop.effects).toEqual(['charge']);
});

it.each<{ name: string; body: Body; end: string }>([
  { name: 'a step', body: ship, end: 'cancelled' },
  { name: "a child's step", body: (flow) => flow.child('shipping', null), end: 'cancelled' },
  {
    end: 'failed',
    name: 'a step whose last attempt returns `retry()` after its abort',
    body: (flow) =>
      flow.step('ship', (step) => hang(step).catch(() => retry('aborted')), { redelivery: { maxDeliveries: 1 } }),
  },
])('a cancellation keeps the rollback waiting at $name', async ({ body, end }) => {
  const { shop, fleet, handle, statusAfter } = await startShipping(body);

  await handle().cancel();

  expect(await statusAfter(seconds(5))).toBe('stuck');
  expect(shop.effects).not.toContain('undo charge');
  await fleet.workflows.markFailed('order', 'A', 1);
  expect(await statusAfter(seconds(5))).toBe(end);
  expect(shop.effects).toContain('undo charge');
});

describe('a rollback does not wait', () => {
  it.each<{ name: string; body: Body }>([
    { name: 'a step that returns `poison()`', body: (flow) => flow.step('ship', () => poison('no such street')) },
    { name: "an `'unnecessary'` step", body: (flow, shop) => ship(flow, shop, { compensate: 'unnecessary' }) },
    { name: "a step with `onExhausted: 'fail'`", body: (flow, shop) => ship(flow, shop, { onExhausted: 'fail' }) },
  ])('at $name', async ({ body }) => {
    const { shop, statusAfter, format } = await startShipping(body);

    expect(await statusAfter(minutes(15))).toBe('failed');
    expect(shop.effects).toContain('undo charge');
    expect(await format()).toBe(7);
  });

  it('if it undoes only work that followed the failure', async () => {
    const shop = new Shop();
    shop.silent.add('lookup');
    const { statusAfter } = await startOrder(
      workflow('order', async (flow) => {
        await flow.step('lookup', shop.call('lookup')).catch(() => undefined);
        await shop.book(flow, 'charge');
        throw flow.failure('sold out');
      }),
    );

    expect(await statusAfter(minutes(15))).toBe('failed');
    expect(shop.effects).toEqual(['lookup', 'charge', 'undo charge']);
  });
});

it('a parallel step that completes after the failure is not undone before the answer', async () => {
  const { shop, statusAfter } = await startShipping((flow, each) => {
    each.silent.add('insure');
    return flow.all([ship(flow, each), each.book(flow, 'insure')]);
  });
  await statusAfter(minutes(10));
  shop.silent.delete('insure');

  expect(await statusAfter()).toBe('stuck');
  expect(shop.effects).toEqual(['charge', 'ship', 'insure']);
});

it("a deploy that adds `onExhausted: 'fail'` answers the question at the next resume", async () => {
  const { shop, fleet, handle, statusAfter } = await startShipping(ship);
  await statusAfter(minutes(15));

  await fleet.deploy(running(orderOf(shop, ship, { onStepExhausted: 'fail' })));
  expect(await statusAfter(minutes(1))).toBe('stuck');
  await handle().resume();

  expect(await statusAfter(seconds(5))).toBe('failed');
  expect(shop.effects).toEqual(['charge', 'ship', 'undo charge']);
});

describe('a retry that goes forward', () => {
  it("leaves a scope's rollback, and keeps the key through a second round", async () => {
    const shop = new Shop();
    shop.silent.add('ship');
    const { handle, statusAfter } = await startOrder(
      workflow('order', (flow) => flow.scope('all', () => shop.book(flow, 'charge').then(() => ship(flow, shop)))),
    );
    expect(await statusAfter(minutes(15))).toBe('stuck');
    await handle().retry();
    expect(await statusAfter(minutes(15))).toBe('stuck');
    shop.silent.clear();

    await handle().retry();

    expect(await statusAfter(seconds(5))).toBe('completed');
    expect(shop.effects).toEqual(['charge', 'ship']);
  });

  it('does not end the wait of a parent or of a caller', async () => {
    const shop = new Shop();
    shop.silent.add('ship');
    const part = workflow('part', (flow) => shop.book(flow, 'pack').then(() => ship(flow, shop)));
    const order = orderOf(shop, (flow) => flow.child(part, null, { id: 'P' }));
    const { fleet, statusAfter } = await startOrder(order, part);
    const result = fleet.workflows.handle(part, 'P').result();
    expect(await statusAfter(minutes(15))).toBe('running');
    shop.silent.clear();

    await fleet.workflows.retry(part, 'P');

    expect(await statusAfter(minutes(1))).toBe('completed');
    expect(await result).toBe('ship');
    expect(shop.effects).toEqual(['charge', 'pack', 'ship']);
  });

  it('keeps the place of the run in its limit', async () => {
    const { shop, fleet, handle, statusAfter } = await startShipping(ship, { limits: { concurrency: 1 } });
    await statusAfter(minutes(15));
    const next = await fleet.workflows.start('order', { id: 'B', input: null });
    await statusAfter(seconds(5));
    shop.silent.clear();

    await handle().retry();

    expect(await statusAfter(seconds(10))).toBe('completed');
    expect(await next.describe()).toMatchObject({ status: 'completed' });
    expect(shop.effects).toEqual(['charge', 'ship', 'charge', 'ship']);
  });

  it.each<{ name: string; body: Body }>([
    { name: 'a step', body: ship },
    { name: "a child's step", body: (flow) => flow.child('shipping', null) },
  ])('from $name asks again before a cancellation refunds the order', async ({ body }) => {
    const { shop, handle, statusAfter, question, replay } = await startShipping(body);
    await statusAfter(minutes(15));
    await handle().retry();

    await handle().cancel();

    expect(await statusAfter(minutes(1))).toBe('stuck');
    expect(await question()).toContain(`idempotency key ${shop.keyOf('ship')}.`);
    expect(shop.effects).toEqual(['charge', 'ship']);
    await replay();
  });

  it('is refused after a cleanup, without the advice to set `from`', async () => {
    const { shop, fleet, handle, statusAfter } = await startShipping((flow, each) =>
      withCleanup(ship(flow, each), () => flow.step('unlock', () => null)),
    );
    await statusAfter(minutes(15));

    await expect(handle().retry()).rejects.toThrow(/step "unlock" has finished\. To give up the run, [^"]*$/);
    await fleet.workflows.markFailed('order', 'A', { all: true });

    expect(await statusAfter(seconds(5))).toBe('failed');
    expect(shop.effects).toEqual(['charge', 'ship', 'undo charge']);
  });

  it('has a dry run that advises no `from` for a step that a scope has undone', async () => {
    const { fleet, handle, statusAfter } = await startShipping(async (flow, each) => {
      const upgrade = () => each.book(flow, 'upgrade').then(() => Promise.reject(flow.failure('sold out')));
      await flow.scope('upgrade', upgrade).catch(() => undefined);
      await ship(flow, each);
    });
    await statusAfter(minutes(15));

    const { text } = await fleet.run(describeRerun(fleet.workflows, (await handle().describe())!, { kind: 'retry' }));

    expect(text).toMatch(/^The retry undoes nothing(?!.*"from")/);
  });

  it('has no fork as an alternative, which would ship with a new key', async () => {
    const { handle, statusAfter } = await startShipping(ship);
    await statusAfter(minutes(15));

    await expect(handle().fork({ id: 'B' })).rejects.toThrow('is stuck, so it and its fork would both run');
  });

  it('is refused with `from`, which would change the key', async () => {
    const { handle, statusAfter } = await startShipping(ship);
    await statusAfter(minutes(15));

    await expect(handle().retry({ from: 'ship' })).rejects.toThrow('retry it without "from"');
    expect(await statusAfter(seconds(5))).toBe('stuck');
  });

  it('is refused if a pause arrives while it checks the run', async () => {
    const shop = new Shop();
    shop.silent.add('ship');
    const inner = memoryWorkflowStore();
    let beforeLease: (() => Promise<void>) | undefined;
    const workflowStore = storeWith(inner, {
      async acquire(...request) {
        const interruption = beforeLease;
        beforeLease = undefined;
        await interruption?.();
        return inner.acquire(...request);
      },
    });
    const fleet = await startFleet(running(orderOf(shop, ship)), { workers: 1, workflowStore });
    const handle = await fleet.workflows.start('order', { id: 'A', input: null });
    await fleet.advanceBy(minutes(15));
    shop.silent.clear();
    beforeLease = () => fleet.workflows.pause('order', 'A');

    await expect(handle.retry()).rejects.toThrow('is paused');

    await fleet.advanceBy(minutes(1));
    expect((await handle.describe())?.status).toBe('stuck');
  });

  it('is refused if the order was cancelled while the rollback waited', async () => {
    const { shop, fleet, handle, statusAfter } = await startShipping(ship);
    await statusAfter(minutes(15));
    await handle().cancel();
    shop.silent.clear();

    await expect(handle().retry()).rejects.toThrow('was cancelled, and a retry would revive it');

    await fleet.workflows.markDone('order', 'A', 'ship');
    expect(await statusAfter(seconds(5))).toBe('failed');
    expect(shop.effects).toEqual(['charge', 'ship', 'undo charge']);
  });

  it('needs `force` if a cancellation has begun the rollback', async () => {
    const { handle, statusAfter, question } = await startShipping(async (flow, each) => {
      await ship(flow, each).catch(() => undefined);
      await flow.signal('delivered');
    });
    await statusAfter(minutes(15));
    await handle().cancel();
    expect(await statusAfter(seconds(5))).toBe('stuck');

    expect(await question()).toContain('"pulsework workflows retry --force order A"');
    await expect(handle().retry()).rejects.toThrow('was cancelled, and a retry would revive it');
  });

  it('needs `force` if a cancellation has dropped a held step', async () => {
    const { shop, handle, statusAfter } = await startShipping((flow, each) =>
      ship(flow, each, { onExhausted: 'hold' }),
    );
    expect(await statusAfter(minutes(15))).toBe('stuck');
    await handle().cancel();
    expect(await statusAfter(seconds(5))).toBe('stuck');
    shop.silent.clear();

    await expect(handle().retry()).rejects.toThrow('was cancelled, and a retry would revive it');

    await handle().retry({ force: true });
    expect(await statusAfter(minutes(1))).toBe('completed');
    expect(shop.effects).toEqual(['charge', 'ship']);
  });

  it('revives a cancelled order after a termination, and keeps the key', async () => {
    const { shop, handle, statusAfter } = await startShipping(ship);
    await statusAfter(minutes(15));
    await handle().cancel();
    await handle().terminate();
    await statusAfter(seconds(5));
    shop.silent.clear();

    await handle().retry();

    expect(await statusAfter(seconds(5))).toBe('completed');
    expect(shop.effects).toEqual(['charge', 'ship']);
  });

  it('is refused once the rollback has undone a step', async () => {
    const { shop, handle, statusAfter, question } = await startShipping(async (flow, each) => {
      await ship(flow, each).catch(() => each.book(flow, 'taxi'));
      throw flow.failure('too late');
    });
    expect(await statusAfter(minutes(15))).toBe('stuck');
    expect(shop.effects).toEqual(['charge', 'ship', 'taxi', 'undo taxi']);

    expect(await question()).not.toContain('workflows retry');
    await expect(handle().retry()).rejects.toThrow('has begun to undo its steps');
  });
});

it("a scope's deadline does not undo past a step with onCancel: 'finish' that has no answer", async () => {
  const { shop, handle, statusAfter } = await startShipping((flow, each) =>
    flow.scope('send', () => ship(flow, each, { ...each.undo('ship'), onCancel: 'finish' }), TIMEOUT),
  );
  expect([await statusAfter(), shop.effects]).toEqual(['stuck', ['charge', 'ship']]);

  shop.silent.clear();
  await handle().retry();

  expect([await statusAfter(), shop.effects]).toEqual(['failed', ['charge', 'ship', 'undo ship', 'undo charge']]);
});

it("a run does not end until it has undone a step with onCancel: 'finish' that lost a race without an answer", async () => {
  const { shop, handle, statusAfter } = await startShipping(async (flow, each) => {
    const send = flow.scope('send', () => ship(flow, each, { ...each.undo('ship'), onCancel: 'finish' }));
    await flow.race({ send, late: flow.sleep('patience', minutes(1)) });
    await each.book(flow, 'pickup');
  });
  expect([await statusAfter(), shop.effects]).toEqual(['stuck', ['charge', 'ship', 'pickup']]);

  shop.silent.clear();
  await handle().retry();

  expect([await statusAfter(), shop.effects]).toEqual(['completed', ['charge', 'ship', 'pickup', 'undo ship']]);
});
