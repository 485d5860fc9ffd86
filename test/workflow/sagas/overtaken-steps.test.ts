// A step without `compensate` that finishes during a stop is in doubt, and each of the operator's answers does what it says.
import { minutes, poison, seconds } from 'pulsework';
import { memoryWorkflowStore, type ExtendedFlow, type StepOptions } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { running, startFleet } from '../../stories/support/story.js';
import { withCleanup } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { Shop, startOrder, workflow } from './saga-kit.js';

interface Plan {
  readonly options?: StepOptions<string>;
  readonly isInChild?: boolean;
  readonly timeoutMs?: number;
}

/** The courier answers a minute after the order has been cancelled, or has timed out. */
async function stopWhileShipping({ options, isInChild, timeoutMs }: Plan = {}) {
  const shop = new Shop();
  const courier = Promise.withResolvers<void>();
  const ship = (flow: ExtendedFlow) =>
    flow.step('ship', (step) => courier.promise.then(() => shop.call('ship')(step)), options);
  const shipping = workflow('shipping', ship);
  const run = async (flow: ExtendedFlow) => {
    await shop.book(flow, 'charge');
    await (isInChild ? flow.child(shipping, null) : ship(flow));
    await flow.step('invoice', shop.call('invoice'), { compensate: 'unnecessary' });
  };
  const started = await startOrder(workflow('order', run, { timeoutMs, idReuse: 'after-end' }), shipping);
  if (timeoutMs === undefined) await started.handle().cancel();
  await started.statusAfter(minutes(1));
  courier.resolve();
  return { shop, ...started, status: await started.statusAfter(seconds(5)) };
}

describe.each([
  { place: 'the run', isInChild: false },
  { place: 'a child', isInChild: true },
])('a step of $place that finishes during a cancellation', ({ isInChild }) => {
  it('keeps the rollback waiting, and the question says that it has finished', async () => {
    const { shop, status, question, replay } = await stopWhileShipping({ isInChild });

    expect([status, shop.effects]).toEqual(['stuck', ['charge', 'ship']]);
    expect(await question()).toContain('It has finished, and the saga waits for the answer.');
    expect(await question()).toContain('It had, so keep the order: run "pulsework workflows retry --force order A"');
    await replay();
  });

  it('is refunded once the operator has undone it', async () => {
    const { shop, fleet, statusAfter } = await stopWhileShipping({ isInChild });

    await fleet.workflows.markDone('order', 'A', 1);

    expect([await statusAfter(), shop.effects]).toEqual(['cancelled', ['charge', 'ship', 'undo charge']]);
  });

  it('keeps the order after a forced retry, and does not run again', async () => {
    const { shop, handle, statusAfter } = await stopWhileShipping({ isInChild });
    await expect(handle().retry()).rejects.toThrow('keep the order with "force"');

    await handle().retry({ force: true });

    expect([await statusAfter(), shop.calls]).toEqual(['completed', ['charge', 'ship', 'invoice']]);
  });

  it("is passed if it is 'unnecessary'", async () => {
    const { shop, status } = await stopWhileShipping({ isInChild, options: { compensate: 'unnecessary' } });

    expect([status, shop.effects]).toEqual(['cancelled', ['charge', 'ship', 'undo charge']]);
  });
});

it('a step that finishes during a timeout keeps the rollback waiting, and a plain retry keeps the order', async () => {
  const { shop, status, handle, statusAfter } = await stopWhileShipping({ timeoutMs: seconds(30) });
  expect(status).toBe('stuck');

  await handle().retry();

  expect([await statusAfter(), shop.calls]).toEqual(['completed', ['charge', 'ship', 'invoice']]);
});

it('a finished step that the operator has undone runs again in a later retry', async () => {
  const { shop, fleet, handle, statusAfter } = await stopWhileShipping();
  await fleet.workflows.markDone('order', 'A', 'ship');
  await statusAfter();

  await handle().retry();

  expect(await statusAfter()).toBe('completed');
  expect(shop.effects).toEqual(['charge', 'ship', 'undo charge', 'charge', 'ship', 'invoice']);
});

it('a retry does not keep a completed child whose step the operator has undone', async () => {
  const { fleet, handle, statusAfter } = await stopWhileShipping({ isInChild: true });
  await fleet.workflows.markDone('order', 'A', 1);
  await statusAfter();

  await expect(handle().retry({ keepFinished: true })).rejects.toThrow('has work that may still stand');
});

it.each([
  ['markFailed', 'retry'],
  ['retry', 'markDone'],
  ['markDone', 'markFailed'],
] as const)('of the answers `%s` and `%s`, one is refused', async (...answers) => {
  const { fleet } = await stopWhileShipping();
  const { workflows } = fleet;
  const give = (answer: (typeof answers)[number]) =>
    answer === 'retry' ? workflows.retry('order', 'A', { force: true }) : workflows[answer]('order', 'A', 'ship');

  const outcomes = await fleet.run(Promise.allSettled(answers.map(give)));

  expect(outcomes.map(({ status }) => status).toSorted()).toEqual(['fulfilled', 'rejected']);
});

it('a forced retry is refused once another answer has ended the rollback', async () => {
  const { fleet, handle, statusAfter } = await stopWhileShipping();
  await fleet.workflows.markDone('order', 'A', 'ship');
  await statusAfter();

  await expect(handle().retry({ force: true })).rejects.toThrow('has no order to keep');
});

it('a forced retry is refused while a replacement waits for the run', async () => {
  const { fleet, handle } = await stopWhileShipping();
  await fleet.workflows.start('order', { id: 'A', input: null, ifRunning: 'replace' });

  await expect(handle().retry({ force: true })).rejects.toThrow('has a start that waits for its end');
});

it("a child's order is kept through its cancelled parent, which would otherwise refund it", async () => {
  const shop = new Shop();
  shop.silent.add('ship');
  const part = workflow('part', (flow) => shop.book(flow, 'charge').then(() => flow.step('ship', shop.call('ship'))));
  const order = workflow('order', (flow) => flow.child(part, null, { id: 'P', ...shop.undo('part') }));
  const { fleet, handle, statusAfter } = await startOrder(order, part);
  await handle().cancel();
  await statusAfter(minutes(1));
  shop.silent.clear();

  await expect(fleet.workflows.retry(part, 'P', { force: true })).rejects.toThrow('terminate the parent');
  await handle().terminate({ children: true });
  await statusAfter(minutes(1));
  await fleet.run(handle().retry());

  expect([await statusAfter(), shop.effects]).toEqual(['completed', ['charge', 'ship']]);
});

it('the cleanup of a cancelled child needs no answer', async () => {
  const shop = new Shop();
  const rental = workflow('rental', (flow) =>
    withCleanup(flow.signal('returned'), () => flow.step('release', shop.call('release'))),
  );
  const order = workflow('order', (flow) => shop.book(flow, 'charge').then(() => flow.child(rental, null)));
  const { handle, statusAfter } = await startOrder(order, rental);

  await handle().cancel();

  expect([await statusAfter(), shop.effects]).toEqual(['cancelled', ['charge', 'release', 'undo charge']]);
});

it('a mail that succeeds beside a declined payment needs no answer', async () => {
  const shop = new Shop();
  const mailer = Promise.withResolvers<void>();
  const { statusAfter } = await startOrder(
    workflow('order', async (flow) => {
      await shop.book(flow, 'reserve');
      await flow.all([flow.step('mail', () => mailer.promise), flow.step('charge', () => poison('declined'))]);
    }),
  );

  mailer.resolve();

  expect([await statusAfter(), shop.effects]).toEqual(['failed', ['reserve', 'undo reserve']]);
});

it("a parent does not ask again about a step that its child's scope has asked about before the cancellation arrived", async () => {
  const shop = new Shop();
  const courier = Promise.withResolvers<void>();
  const packer = Promise.withResolvers<void>();
  const send = (flow: ExtendedFlow) =>
    flow.all([flow.step('pack', () => packer.promise, shop.undo('pack')), flow.step('ship', () => courier.promise)]);
  const part = workflow('part', (flow) => flow.scope('send', () => send(flow), { timeoutMs: seconds(30) }));
  const order = workflow('order', (flow) => shop.book(flow, 'charge').then(() => flow.child(part, null, { id: 'P' })));
  const inner = memoryWorkflowStore();
  const workflowStore = storeWith(inner, {
    append: (key, event, times) =>
      key.name === 'part' && event.kind === 'cancel'
        ? Promise.reject(new Error('connection reset'))
        : inner.append(key, event, times),
  });
  const fleet = await startFleet(running(order, part), { workers: 1, workflowStore });
  const handle = await fleet.workflows.start(order, { id: 'A', input: null });
  await fleet.advanceBy(seconds(5));
  await handle.cancel();
  await fleet.advanceBy(minutes(1));
  courier.resolve();
  await fleet.advanceBy(seconds(5));
  packer.resolve();
  await fleet.advanceBy(seconds(5));

  await fleet.run(fleet.workflows.markDone('part', 'P', 'ship'));
  await fleet.advanceBy(minutes(1));

  expect((await handle.describe())?.status).toBe('cancelled');
  expect(shop.effects).toEqual(['charge', 'undo pack', 'undo charge']);
});
