// The remedies of docs/reference/known-limits.md and of the workflow guides, each in its worst ordinary case.
import {
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  hours,
  minutes,
  poison,
  seconds,
  success,
  topic,
  type PulseworkError,
} from 'pulsework';
import { memoryOutbox, type FleetProcess, type TestFleet } from 'pulsework/testing';
import {
  defineWorkflow,
  remoteStep,
  resolveOn,
  signalOn,
  startOn,
  stepResult,
  type ExtendedFlow,
  type WorkflowOptions,
} from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { performBulkAction } from '../../../src/tools/operations/workflows/bulk-actions.js';
import { selectWorkflows } from '../../../src/tools/operations/workflows/bulk-selection.js';
import { WorkflowOperations } from '../../../src/tools/operations/workflows/workflow-operations.js';
import { crashAll } from '../support/events.js';
import { withLetters } from '../support/shop.js';
import { ids, running, startFleet } from '../support/story.js';

type Run = (flow: ExtendedFlow) => Promise<unknown>;
const define = (name: string, run: Run, options: Partial<WorkflowOptions> = {}) =>
  defineWorkflow({ name, version: 1, input: z.unknown(), ...options, run: (flow) => run(flow) });
const order = (run: Run, options?: Partial<WorkflowOptions>) => define('order', run, options);
const start = (fleet: TestFleet, id = 'A-1') => fleet.workflows.start('order', { id, input: null });
const publishEvent = (fleet: TestFleet, event: object) =>
  fleet.publish('pulsework-workflow-order', { v: 1, id: 'A-1', ...event }, { key: 'A-1' });

async function outcomeOf(fleet: TestFleet, id = 'A-1') {
  const record = await fleet.workflows.describe('order', id);
  return record?.result ?? record?.status;
}

describe('a step that overtakes its cancellation', () => {
  function createAccount() {
    const account = { cents: 0, charges: 0 };
    const refund = () => void (account.cents -= 500);
    const charge = (flow: ExtendedFlow) =>
      flow.step(
        'charge',
        () => {
          account.cents += 500;
          account.charges++;
        },
        { compensate: refund },
      );
    return { account, charge, refund };
  }

  it.each([
    ['first', true],
    ['only', false],
  ])('as the %s step of its run, is refunded', async (_, waits) => {
    const { account, charge } = createAccount();
    const fleet = await startFleet(
      running(order((flow) => charge(flow).then(() => (waits ? flow.signal('packed') : undefined)))),
    );
    await fleet.scale(0);
    await publishEvent(fleet, { kind: 'start', input: null });
    await publishEvent(fleet, { kind: 'cancel', eventId: 'withdrawn' });
    await fleet.scale(3);
    await fleet.advanceBy(minutes(2));

    expect([await outcomeOf(fleet), account]).toEqual(['cancelled', { cents: 0, charges: 1 }]);
  });

  it.each([
    ['is refunded by the compensation of flow.child', true, 0],
    ['is not refunded by its own compensation', false, 500],
  ])('as the last step of a child, %s', async (_, compensatesChild, cents) => {
    const { account, charge, refund } = createAccount();
    const payment = define('payment', (flow) => flow.signal('approved').then(() => charge(flow)));
    const parent = order((flow) =>
      flow.child('payment', null, { id: 'P-1', compensate: compensatesChild ? refund : undefined }),
    );
    const fleet = await startFleet(running(parent, payment));
    await start(fleet);
    await fleet.advanceBy(minutes(1));
    // The pause stands for any delay in passing the cancellation on.
    await fleet.workflows.pause('order', 'A-1');
    await fleet.workflows.cancel('order', 'A-1');
    await fleet.workflows.signal('payment', 'P-1', 'approved', true);
    await fleet.advanceBy(minutes(2));
    await fleet.workflows.unpause('order', 'A-1');
    await fleet.advanceBy(minutes(2));

    expect([await outcomeOf(fleet), account]).toEqual(['cancelled', { cents, charges: 1 }]);
  });
});

describe.each(['returns', 'throws'])('a branch still waits when the function %s', (ending) => {
  it.each([
    ['a compensation', ending === 'throws'],
    ["the function's finally block", true],
  ])('cleanup in %s runs: %s', async (place, isReleased) => {
    let releases = 0;
    const release = () => {
      releases++;
    };
    async function run(flow: ExtendedFlow) {
      try {
        const compensate = place === 'a compensation' ? release : undefined;
        void flow.step('lock', () => 'lock', { compensate }).then(() => flow.signal('never'));
        await flow.sleep('work', minutes(1));
        if (ending === 'throws') throw flow.failure('no stock');
      } finally {
        if (place !== 'a compensation') await flow.step('unlock', release, { onCancel: 'finish' });
      }
    }
    const fleet = await startFleet(running(order(run)));
    await start(fleet);
    await fleet.restart();
    await fleet.advanceBy(minutes(2));

    expect(releases).toBe(Number(isReleased));
  });
});

it('a replacement waits for the slow cleanup of a child that has "compensate"', async () => {
  const events: string[] = [];
  const rental = define('rental', async (flow) => {
    await flow.step('rent', () => void events.push('rent'));
    try {
      await flow.signal('never');
    } finally {
      const giveBack = () => flow.sleep('notice', minutes(25)).then(() => flow.step('end', () => events.push('end')));
      await flow.scope('give back', giveBack, { onCancel: 'finish' });
    }
  });
  const parent = order((flow) => flow.child('rental', null, { compensate: () => undefined }), { idReuse: 'after-end' });
  const fleet = await startFleet(running(parent, rental));
  await start(fleet);
  await fleet.advanceBy(minutes(1));
  await fleet.workflows.start('order', { id: 'A-1', input: null, ifRunning: 'replace' });
  await fleet.restart();
  await fleet.advanceBy(minutes(30));

  expect(events).toEqual(['rent', 'end', 'rent']);
});

it.each([
  ['before its topic has drained starts again', true, 2],
  ['after its topic has drained stays deleted', false, 1],
])('a workflow that is deleted %s', async (_, isEarly, expected) => {
  let charges = 0;
  const definition = order((flow) => flow.step('charge', () => ++charges));
  const fleet = await startFleet(running(definition));
  const client = await fleet.connectClient([definition]);
  await publishEvent(fleet, { kind: 'start', input: null });
  await fleet.advanceBy(seconds(10));
  await fleet.scale(0);
  await publishEvent(fleet, { kind: 'start', input: null });
  if (isEarly) await client.handle('order', 'A-1').delete();
  await fleet.scale(3);
  await fleet.advanceBy(minutes(1));
  if (!isEarly) await client.handle('order', 'A-1').delete();
  await fleet.restart();

  expect(charges).toBe(expected);
});

describe('a retry', () => {
  it('a bulk retry spares a withdrawn order that was deleted after ILLEGAL_STATE', async () => {
    const shipped: string[] = [];
    const release = (ship: (id: string) => unknown) => running(order((flow) => flow.step('ship', () => ship(flow.id))));
    const fleet = await startFleet(release(() => poison('no courier')));
    for (const id of ['kept', 'withdrawn']) await start(fleet, id);
    await fleet.advanceBy(minutes(1));
    const cancellation = fleet.workflows.cancel('order', 'withdrawn', { requireRunning: true });
    await expect(cancellation).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
    await fleet.workflows.handle('order', 'withdrawn').delete();
    await fleet.deploy(release((id) => shipped.push(id)));
    const operations = new WorkflowOperations(fleet.worker(1).runtime);
    const { workflows } = await fleet.run(selectWorkflows(operations, 'retry', {}));
    await fleet.run(performBulkAction(operations, 'retry', workflows));
    await fleet.advanceBy(minutes(1));

    expect(shipped).toEqual(['kept']);
  });

  it('from a map whose items contain flow.run completes, after a plain retry has blocked', async () => {
    let isUp = false;
    const render = (file: string) => (isUp || !file.startsWith('c') ? file : poison('renderer is down'));
    const files = (run: number) => ['a', 'b', 'c'].map((name) => `${name}-${run}`);
    const fleet = await startFleet(running(order((flow) => flow.map('render', files(flow.run), render))));
    await start(fleet);
    await fleet.advanceBy(minutes(1));
    isUp = true;
    await fleet.workflows.retry('order', 'A-1');
    await fleet.advanceBy(minutes(1));
    expect(await outcomeOf(fleet)).toBe('blocked');

    await fleet.workflows.terminate('order', 'A-1');
    await fleet.workflows.retry('order', 'A-1', { from: 'render' });
    await fleet.advanceBy(minutes(1));
    expect(await outcomeOf(fleet)).toEqual(files(3));
  });

  it("gives each branch its own result if the step names hold the item's id", async () => {
    const shop = { isUp: false, charged: [] as string[] };
    const items = ids('item', 5);
    async function buy(flow: ExtendedFlow, item: string, index: number) {
      await flow.sleep(`wait ${item}`, seconds(5 - index));
      await flow.step(`check ${item}`, () => shop.isUp || index !== 2 || poison('no stock'));
      return flow.step(`charge ${item}`, () => (shop.charged.push(item), item));
    }
    const fleet = await startFleet(running(order((flow) => flow.all(items.map((item, at) => buy(flow, item, at))))));
    await start(fleet);
    await fleet.advanceBy(minutes(1));
    shop.isUp = true;
    await fleet.workflows.retry('order', 'A-1');
    await fleet.advanceBy(minutes(1));

    expect([await outcomeOf(fleet), shop.charged.toSorted()]).toEqual([items, items]);
  });
});

it('a fix inside the next step reaches a run that was paused during a step', async () => {
  const release =
    (cents: number) =>
    ({ sleep }: FleetProcess) =>
      running(
        order((flow) => flow.step('quote', () => sleep(seconds(20))).then(() => flow.step('charge', () => cents))),
      );
  const fleet = await startFleet(release(50_000));
  await start(fleet);
  await fleet.advanceBy(seconds(5));
  await fleet.workflows.pauseType('order');
  await fleet.advanceBy(minutes(1));
  await fleet.deploy(release(500));
  await fleet.workflows.resumeType('order');
  await fleet.advanceBy(minutes(1));

  expect(await outcomeOf(fleet)).toBe(500);
});

describe('a deploy in the middle of a map over ids', () => {
  const CUSTOMERS = ids('customer', 12);

  async function deployHalfway(list: string[], leftOut?: string) {
    const invoiced = new Set<string>();
    const release =
      (customers: string[], skipped?: string) =>
      ({ sleep }: FleetProcess) => {
        const invoice = (id: string) =>
          sleep(seconds(20)).then(() => {
            if (id !== skipped) invoiced.add(id);
          });
        return running(order((flow) => flow.map('invoice', customers, invoice, { concurrency: 1 }).then(() => 'done')));
      };
    const first = release(CUSTOMERS);
    const fleet = await startFleet(first);
    await start(fleet);
    await fleet.advanceBy(seconds(50));
    await fleet.deploy(release(list, leftOut));
    await fleet.advanceBy(minutes(6));
    return { fleet, first, invoiced };
  }

  it('reordering the ids blocks the run, which skips nobody after a rollback', async () => {
    const { fleet, first, invoiced } = await deployHalfway(CUSTOMERS.toReversed());
    expect(await outcomeOf(fleet)).toBe('blocked');

    await fleet.deploy(first);
    await fleet.advanceBy(minutes(15));
    expect([await outcomeOf(fleet), [...invoiced]]).toEqual(['done', CUSTOMERS]);
  });

  it('skipping one id inside the step invoices all others', async () => {
    const { fleet, invoiced } = await deployHalfway(CUSTOMERS, CUSTOMERS.at(-1));

    expect([await outcomeOf(fleet), [...invoiced]]).toEqual(['done', CUSTOMERS.slice(0, -1)]);
  });
});

it("one process's signals to one workflow keep their order through a store outage", async () => {
  const items = ids('item', 20);
  const queue = order(async (flow) => {
    const received = [];
    while (received.length < items.length) received.push(await flow.signal('item'));
    return received;
  });
  const fleet = await startFleet(running(queue));
  const client = await fleet.connectClient([queue]);
  await start(fleet);
  const endOutage = fleet.isolateDatabase();
  fleet.clock.setTimer(seconds(20), endOutage);
  await Promise.all(items.map((item) => client.signal('order', 'A-1', 'item', item)));
  await fleet.advanceBy(minutes(2));

  expect(await outcomeOf(fleet)).toEqual(items);
});

it('an update around the end of a run is either shipped or rejected', async () => {
  const shipped: unknown[] = [];
  const fleet = await startFleet(({ sleep }) =>
    running(
      order(
        async (flow) => {
          const cart = { items: [] as unknown[], isOpen: true };
          async function add(item: unknown) {
            await flow.step('reserve', () => sleep(seconds(3)));
            cart.items.push(item);
          }
          flow.onUpdate('add', add, { validate: () => cart.isOpen });
          await flow.sleep('shopping', seconds(10));
          cart.isOpen = false;
          await flow.handlersFinished();
          await flow.step('ship', () => sleep(seconds(3)).then(() => shipped.push(...cart.items)));
        },
        { updates: { add: { input: z.string() } } },
      ),
    ),
  );
  await start(fleet);
  const answers = [];
  for (const item of ids('item', 20)) {
    const update = fleet.workflows.update('order', 'A-1', 'add', item);
    const isRejection = ({ code }: PulseworkError) => code === 'ILLEGAL_STATE' || code === 'WORKFLOW_VALUE_INVALID';
    answers.push(
      update.then(
        () => [item],
        (error: unknown) => (isRejection(error as PulseworkError) ? [] : [error]),
      ),
    );
    await fleet.advanceBy(seconds(1));
  }
  const accepted = (await fleet.run(Promise.all(answers))).flat();

  expect(accepted.length).toBeGreaterThan(0);
  expect(accepted.length).toBeLessThan(20);
  expect(shipped).toEqual(accepted);
});

describe('a trigger', () => {
  const payments = topic('payments', { payload: z.string() });

  it.each([
    ['a redrive', 1, {}],
    ['a redrive and a second publish, if it has an eventId', 2, { eventId: () => 'payment-1' }],
  ])('does not repeat its signal after %s', async (_, copies, options) => {
    const release = (receiptId: () => string) =>
      running(
        order((flow) => flow.collect('paid', { quietMs: hours(1) }), {
          triggers: [
            signalOn(payments, { signal: 'paid', id: () => 'A-1', ...options }),
            signalOn(payments, { signal: 'receipt', id: receiptId }),
          ],
        }),
      );
    const fleet = await startFleet(release(() => JSON.parse('not JSON') as string));
    await start(fleet);
    for (let copy = 0; copy < copies; copy++) await fleet.publish(payments, 'payment-1');
    await fleet.advanceBy(minutes(1));
    expect(fleet.deadLetters(payments)).toHaveLength(copies);
    await fleet.deploy(release(() => 'A-1'));
    await withLetters(fleet, (letters) => letters.redrive());
    await fleet.advanceBy(minutes(62));

    expect(await outcomeOf(fleet)).toEqual(['payment-1']);
  });

  it('a trigger added at the latest message skips retained orders, and misses none in a restart', async () => {
    const placed = topic('orders', { payload: z.string() });
    const first = order(async () => 'shipped');
    const triggers = [startOn(placed, { id: ({ payload }) => payload, initialPosition: 'latest' })];
    const fleet = await startFleet(running(first));
    await fleet.publish(placed, 'retained');
    await fleet.deploy(
      running(
        first,
        order(async () => 'shipped', { version: 2, triggers }),
      ),
    );
    await fleet.scale(0);
    await fleet.publish(placed, 'new');
    await fleet.scale(3);
    await fleet.advanceBy(minutes(1));

    expect((await fleet.workflows.list({ name: 'order' })).map(({ id }) => id)).toEqual(['new']);
  });

  it.each([minutes(1), days(2)])('logs a payment that comes %i ms after its order has timed out', async (lateMs) => {
    async function checkout(flow: ExtendedFlow) {
      const { result } = await flow.callback('payment', { key: 'payment-1', timeoutMs: hours(1) });
      return (await result) ?? 'timed out';
    }
    const triggers = [resolveOn(payments, { callback: 'payment', key: ({ payload }) => payload })];
    const fleet = await startFleet(running(order(checkout, { triggers })));
    await start(fleet);
    await fleet.advanceBy(hours(1) + lateMs);
    await crashAll(fleet);
    await fleet.publish(payments, 'payment-1');
    await fleet.advanceBy(minutes(2));

    expect(await outcomeOf(fleet)).toBe('timed out');
    expect(fleet.logs.filter(({ message }) => message.includes('had closed when its answer arrived'))).toHaveLength(1);
  });

  it.each([
    ['a plain redrive comes too late for a wait that has timed out', false, 'timed out'],
    ['a redrive during a pause wins over that timeout', true, 'A-1'],
  ])('whose forwarding overflows in a rollback: %s', async (_, pauses, expected) => {
    const version = (number: number, signal: string) =>
      order(async (flow) => (await flow.signal(signal, { timeoutMs: minutes(20) })) ?? 'timed out', {
        version: number,
        triggers: [signalOn(payments, { signal, id: ({ payload }) => payload })],
      });
    const first = version(1, 'paid');
    const second = version(2, 'settled');
    const fleet = await startFleet(running(first, second), { workers: 1 });
    await start(fleet);
    await fleet.deploy(running(first));
    const properties = { receipt: 'x'.repeat(2 ** 20) };
    for (const id of ids('other', 33)) await fleet.publish(payments, id, { key: id, properties });
    await fleet.advanceBy(minutes(2));
    await fleet.publish(payments, 'A-1', { key: 'A-1' });
    await fleet.advanceBy(minutes(30));
    expect(fleet.deadLetters(payments).map(({ key }) => key)).toContain('A-1');

    if (pauses) await fleet.workflows.pauseType('order');
    await fleet.deploy(running(first, second));
    await fleet.advanceBy(minutes(3));
    await withLetters(fleet, (letters) => letters.redrive());
    await fleet.advanceBy(minutes(1));
    if (pauses) await fleet.workflows.resumeType('order');
    await fleet.advanceBy(minutes(1));

    expect(await outcomeOf(fleet)).toBe(expected);
  });
});

it("a fork from a callback's name has a token of its own", async () => {
  const tokenById = new Map<string, string>();
  async function approve(flow: ExtendedFlow) {
    const { token, result } = await flow.callback('approval');
    await flow.step('ask', () => void tokenById.set(flow.id, token));
    return result;
  }
  const fleet = await startFleet(running(order(approve)));
  await start(fleet);
  await fleet.advanceBy(minutes(1));
  await fleet.workflows.terminate('order', 'A-1');
  await fleet.workflows.handle('order', 'A-1').fork({ id: 'A-2', from: 'approval' });
  await fleet.restart();
  await fleet.workflows.resolve(tokenById.get('A-2')!, 'approved');
  await fleet.advanceBy(minutes(1));

  expect([await outcomeOf(fleet), await outcomeOf(fleet, 'A-2')]).toEqual(['terminated', 'approved']);
});

describe('versions', () => {
  const shipBy = (carrier: string, version: number) =>
    order((flow) => flow.signal('packed').then(() => flow.step('ship', () => carrier)), { version });

  it('old code under a higher version takes new runs, finishes stranded ones, and spares a terminated one', async () => {
    const post = shipBy('post', 1);
    const courier = shipBy('courier', 2);
    const fleet = await startFleet(running(post, courier));
    for (const id of ['stranded', 'terminated']) await start(fleet, id);
    await fleet.deploy(running(post));
    for (const id of ['stranded', 'terminated']) await fleet.workflows.signal('order', id, 'packed', true);
    await fleet.advanceBy(minutes(5));
    await fleet.workflows.terminate('order', 'terminated');
    await fleet.deploy(running(post, courier, shipBy('post', 3)));
    await fleet.workflows.signalWithStart('order', { id: 'new', input: null, signal: 'packed', payload: true });
    await fleet.advanceBy(minutes(1));

    const outcomes = await Promise.all(['stranded', 'terminated', 'new'].map((id) => outcomeOf(fleet, id)));
    expect(outcomes).toEqual(['courier', 'terminated', 'post']);
  });

  it("an old client's start waits while its version is missing, and finishes once it is back", async () => {
    const post = shipBy('post', 1);
    const courier = shipBy('courier', 2);
    const fleet = await startFleet(running(courier));
    const client = await fleet.connectClient([post]);
    await client.signalWithStart(post, { id: 'A-1', input: null, signal: 'packed', payload: true });
    await fleet.advanceBy(minutes(5));
    expect(await outcomeOf(fleet)).toBe('running');

    await fleet.deploy(running(post, courier));
    await fleet.advanceBy(minutes(1));
    expect(await outcomeOf(fleet)).toBe('post');
  });

  it('a stream that comes with a version has its chunks while the rollout stands halfway', async () => {
    const first = order(async () => 'done');
    const second = defineWorkflow({
      name: 'order',
      version: 2,
      input: z.unknown(),
      streams: { log: z.string() },
      run: (flow) => flow.signal('packed').then(() => flow.step('ship', (step) => step.write('log', flow.id))),
    });
    const fleet = await startFleet(running(first));
    await fleet.deploy(running(first, second), { workers: 1 });
    const client = await fleet.connectClient([second]);
    const chunks: unknown[] = [];
    async function read(id: string) {
      for await (const event of client.handle(second, id).stream('log')) {
        if (event.kind === 'chunk') chunks.push(event.value);
      }
    }
    for (const id of ids('order', 6)) {
      await client.signalWithStart(second, { id, input: null, signal: 'packed', payload: true });
      await fleet.run(read(id));
    }

    expect(chunks).toEqual(ids('order', 6));
  });
});

it('a run that reads its fee in a step charges the quoted fee after a deploy', async () => {
  const release = (setting: number) =>
    running(
      order(async (flow) => {
        const fee = await flow.step('fee', () => setting);
        await flow.signal('paid');
        return flow.step('charge', () => fee);
      }),
    );
  const fleet = await startFleet(release(100));
  await start(fleet);
  await fleet.deploy(release(200));
  await fleet.workflows.signal('order', 'A-1', 'paid', true);
  await fleet.advanceBy(minutes(1));

  expect(await outcomeOf(fleet)).toBe(100);
});

it.each([
  ['the message id debits twice', false, 2],
  ["the step's idempotency key debits once", true, 1],
])('when a remote request is repeated, a handler whose effects are keyed by %s', async (_, usesStepKey, expected) => {
  const debits = topic<string>('debits');
  const outbox = memoryOutbox();
  const inbox = effects(debits, {
    store: outbox.effects(),
    scope: 'debits',
    ttlMs: days(30),
    key: usesStepKey ? (delivery) => remoteStep(delivery)?.idempotencyKey ?? delivery.originId : brokerMessageKey,
  });
  let debitCount = 0;
  const debit = defineHandler({
    name: 'debit',
    subscription: 'accounts',
    source: debits,
    effects: inbox,
    handle(delivery) {
      debitCount++;
      outbox.add(inbox.transaction(delivery), ...stepResult(delivery, 'debited').messages);
      return success();
    },
  });
  const fleet = await startFleet(running(order((flow) => flow.step('debit', { topic: debits, input: flow.id }))));
  await start(fleet);
  await fleet.advanceBy(minutes(65));
  await fleet.startService({ handlers: [debit], outbox });
  await fleet.advanceBy(minutes(1));

  expect([await outcomeOf(fleet), debitCount]).toEqual(['debited', expected]);
});
