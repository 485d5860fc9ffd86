// `markDone` records that a stuck compensation was done by hand.
import { minutes, poison, seconds } from 'pulsework';
import { replayHistory } from 'pulsework/testing';
import { memoryWorkflowStore, type WorkflowStore } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { running, startFleet } from '../../stories/support/story.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { stuckRefunds } from '../../support/workflow/stuck-refunds.js';
import { testCodec } from '../../support/workflow/test-codec.js';

/** The refunds work again when this returns, so a refund that ran would show. */
async function withStuckOrder(id: string, workflowStore: WorkflowStore = memoryWorkflowStore()) {
  const { ledger, order, refunder } = stuckRefunds();
  const release = { ...running(order), handlers: [refunder], workflowCodec: testCodec() };
  const fleet = await startFleet(release, { workflowStore });
  const handle = await fleet.workflows.start(order, { id, input: null });
  await fleet.advanceBy(seconds(1));
  ledger.down.delete('refund');
  const markDone = (step: string | number) => fleet.workflows.markDone(order, id, step);
  const statusSoon = async () => {
    await fleet.advanceBy(seconds(2));
    return (await handle.describe())?.status;
  };
  return { fleet, ledger, order, handle, markDone, statusSoon };
}

it.each([
  { id: 'plain', step: 'charge', effects: ['reserve', 'charge', 'release'] },
  { id: 'scoped', step: 'charge', effects: ['reserve', 'charge', 'release'] },
  { id: 'remote', step: 'charge', effects: ['reserve', 'charge', 'release'] },
  { id: 'parent', step: 'order', effects: ['reserve', 'release'] },
])('the rollback of a $id order continues without its refund', async ({ id, step, effects }) => {
  const { ledger, order, handle, markDone, statusSoon } = await withStuckOrder(id);

  await markDone(step);

  expect(await statusSoon()).toBe('failed');
  expect(ledger.of(id)).toEqual(effects);
  expect(await handle.timeline()).toMatch(new RegExp(`compensation of "${step}" +done by hand`));
  await replayHistory(order, await handle.history());
});

it('a cancelled order ends as cancelled', async () => {
  const { ledger, handle, markDone, statusSoon } = await withStuckOrder('waiting');
  ledger.down.add('refund');
  await handle.cancel();
  expect(await statusSoon()).toBe('stuck');
  ledger.down.delete('refund');

  await markDone('charge');

  expect(await statusSoon()).toBe('cancelled');
  expect(ledger.of('waiting')).toEqual(['reserve', 'charge', 'release']);
});

it('the history gains one result, and no format marker', async () => {
  const { fleet, handle, markDone, statusSoon } = await withStuckOrder('plain');
  await fleet.workflows.pause('order', 'plain');
  await statusSoon();
  const before = (await handle.history()).journal;

  await markDone('charge');

  expect((await handle.history()).journal.slice(before.length)).toEqual([
    { kind: 'completed', at: 3, atMs: expect.any(Number), isUnseen: true, isDoneByHand: true },
  ]);
});

it('a paused order stays paused, and its unpause does not refund it', async () => {
  const { fleet, ledger, handle, markDone, statusSoon } = await withStuckOrder('plain');
  await fleet.workflows.pause('order', 'plain');
  await statusSoon();
  const pause = (await handle.describe())?.error?.fields;

  await markDone('charge');
  await fleet.advanceBy(minutes(5));

  expect(ledger.of('plain')).toEqual(['reserve', 'charge']);
  expect((await handle.describe())?.error).toMatchObject({ name: 'WorkflowPaused', fields: pause });
  await fleet.workflows.unpause('order', 'plain');
  expect(await statusSoon()).toBe('failed');
  expect(ledger.of('plain')).toEqual(['reserve', 'charge', 'release']);
});

it('both stuck scopes of a paused order can be marked', async () => {
  const { fleet, ledger, markDone, statusSoon } = await withStuckOrder('parallel');
  await fleet.workflows.pause('order', 'parallel');
  await statusSoon();

  await markDone(1);
  expect(await statusSoon()).toBe('stuck');
  await markDone(2);
  await fleet.workflows.unpause('order', 'parallel');

  expect(await statusSoon()).toBe('failed');
  expect(ledger.of('parallel')).toEqual(['reserve', 'charge', 'charge', 'release']);
});

it('a paused workflow still lists the stuck compensation that was not marked', async () => {
  const trip = define('trip', (flow) => {
    const book = (name: string) =>
      flow.scope(name, async () => {
        await flow.step(name, () => 'booked', { compensate: () => poison('refund is down') });
        throw new Error('sold out');
      });
    return flow.all([book('flight'), book('hotel')]);
  });
  const fleet = await startFleet(running(trip));
  const handle = await fleet.workflows.start(trip, { id: 'a', input: null });
  const waitsSoon = async () => {
    await fleet.advanceBy(seconds(2));
    return (await handle.describe())?.waits.map(({ command, name }) => `${command} ${name}`);
  };
  expect(await waitsSoon()).toEqual(['compensate flight', 'compensate hotel']);
  await fleet.workflows.pause('trip', 'a');
  await fleet.advanceBy(seconds(2));

  await fleet.workflows.markDone(trip, 'a', 'hotel');

  expect(await waitsSoon()).toEqual(['compensate flight']);
});

it('a retry charges again, as after any refund', async () => {
  const { ledger, handle, markDone, statusSoon } = await withStuckOrder('plain');
  await markDone('charge');
  await statusSoon();
  ledger.down.clear();

  await handle.retry();

  expect(await statusSoon()).toBe('completed');
  expect(ledger.of('plain').slice(3)).toEqual(['reserve', 'charge', 'ship']);
});

describe('a refusal', () => {
  it.each([
    { id: 'held', step: 'ship', message: 'is held at "ship", which is no compensation' },
    { id: 'waiting', step: 'charge', message: 'is running; only a stuck compensation' },
    { id: 'done', step: 'reserve', message: 'has already ended (completed)' },
    { id: 'plain', step: 'reserve', message: 'no stuck compensation of "reserve"; it is stuck at' },
    { id: 'plain', step: 'refund', message: 'it is stuck at the compensation of "charge" (step 1)' },
    { id: 'plain', step: 3, message: 'has no stuck compensation of step 3' },
    { id: 'twice', step: 'charge', message: 'has several steps named "charge", so pass a number' },
    { id: 'plain', step: 1.5, message: '"step" must be the name or number of a step' },
  ])('of $step in a $id order changes nothing', async ({ id, step, message }) => {
    const { handle, markDone, statusSoon } = await withStuckOrder(id);
    const before = await handle.history();

    await expect(markDone(step)).rejects.toThrow(message);

    await statusSoon();
    expect(await handle.history()).toEqual(before);
  });

  it('leaves the next stuck refund alone when the call is repeated', async () => {
    const { ledger, markDone, statusSoon } = await withStuckOrder('twice');
    ledger.down.add('refund');
    await markDone(2);
    expect(await statusSoon()).toBe('stuck');

    await expect(markDone(2)).rejects.toThrow('already has the compensation of step 2 marked as done');

    expect(await statusSoon()).toBe('stuck');
  });

  it('names an unknown workflow', async () => {
    const { fleet } = await withStuckOrder('plain');

    await expect(fleet.workflows.markDone('order', 'typo', 'charge')).rejects.toMatchObject({
      code: 'WORKFLOW_NOT_FOUND',
    });
  });
});

describe('during the call', () => {
  type Hook = (inner: WorkflowStore, key: Parameters<WorkflowStore['get']>[0]) => Promise<unknown>;

  /** Runs each hook once, around the next lease that a client takes. */
  function hookedStore() {
    const inner = memoryWorkflowStore();
    const hooks: { before?: Hook; after?: Hook } = {};
    const store = storeWith(inner, {
      async acquire(key, lease) {
        if (!lease.owner.startsWith('client-')) return inner.acquire(key, lease);
        const { before, after } = hooks;
        delete hooks.before;
        delete hooks.after;
        await before?.(inner, key);
        const leased = await inner.acquire(key, lease);
        await after?.(inner, key);
        return leased;
      },
    });
    return { store, hooks };
  }

  it('a resume arrives: it is refused, and the saga continues at once, without the refund', async () => {
    const { store, hooks } = hookedStore();
    const { ledger, handle, markDone, statusSoon } = await withStuckOrder('plain', store);
    hooks.after = () => expect(handle.resume()).rejects.toThrow('is being changed by another process');

    await markDone('charge');

    expect(await statusSoon()).toBe('failed');
    expect(ledger.of('plain')).toEqual(['reserve', 'charge', 'release']);
  });

  it('a resume refunds the order: the call is refused, and the run goes on', async () => {
    const { store, hooks } = hookedStore();
    const { ledger, handle, markDone, statusSoon } = await withStuckOrder('plain', store);
    ledger.down.add('release');
    hooks.before = () => handle.resume().then(statusSoon);

    await expect(markDone('charge')).rejects.toThrow('has no stuck compensation of "charge"');

    ledger.down.delete('release');
    await handle.resume();
    expect(await statusSoon()).toBe('failed');
    expect(ledger.of('plain')).toEqual(['reserve', 'charge', 'refund', 'release']);
  });

  it("a retry charges again: the new payment's refund is not marked", async () => {
    const { store, hooks } = hookedStore();
    const { ledger, handle, markDone, statusSoon } = await withStuckOrder('plain', store);
    hooks.before = async () => {
      await handle.resume().then(statusSoon);
      ledger.down.add('refund');
      await handle.retry().then(statusSoon);
    };

    await expect(markDone('charge')).rejects.toThrow('has been retried or replaced');

    expect(await statusSoon()).toBe('stuck');
  });

  it('the caller loses the store: the run stays stuck, and a later call succeeds', async () => {
    const { store, hooks } = hookedStore();
    const { fleet, ledger, markDone, statusSoon } = await withStuckOrder('plain', store);
    hooks.after = () => Promise.reject(new Error('the connection is lost'));

    await expect(markDone('charge')).rejects.toThrow('the connection is lost');

    await expect(markDone('charge')).rejects.toThrow('is being changed by another process');
    await fleet.advanceBy(minutes(1));
    expect(await statusSoon()).toBe('stuck');
    await markDone('charge');
    expect(await statusSoon()).toBe('failed');
    expect(ledger.of('plain')).toEqual(['reserve', 'charge', 'release']);
  });
});

it('the state of a run with a stuck remote compensation can be read without decoding its errors', async () => {
  const { fleet, order } = await withStuckOrder('remote');
  const record = (await fleet.workflows.describe(order, 'remote'))!;

  expect([record.status, await fleet.workflows.stateOf(record)]).toEqual(['stuck', expect.any(String)]);
});

it.each(['resume', 'markDone'])('%s waits for a worker that holds the stuck run for a moment', async (call) => {
  const store = memoryWorkflowStore();
  const { fleet, order, markDone, statusSoon } = await withStuckOrder('plain', store);
  await store.acquire({ name: 'order', id: 'plain' }, { owner: 'worker', nowMs: fleet.clock.now(), leaseMs: 300 });

  await (call === 'resume' ? fleet.workflows.resume(order, 'plain') : markDone('charge'));

  expect(await statusSoon()).toBe('failed');
});
