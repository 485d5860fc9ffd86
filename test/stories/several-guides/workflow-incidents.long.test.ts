// The advice of the workflow guides and the reference for restores, lost answers, remote steps and limits.
import { cpSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  fixedBackoff,
  hours,
  minutes,
  poison,
  seconds,
  success,
  topic,
  type Delivery,
} from 'pulsework';
import { DeadLetters } from 'pulsework/operations';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { memoryOutbox, type FleetProcess, type TestFleet } from 'pulsework/testing';
import {
  WorkflowError,
  defineWorkflow,
  remoteStep,
  resolveOn,
  scheduledTime,
  signalOn,
  startOn,
  stepResult,
  workflowEvents,
  type ExtendedFlow,
  type WorkflowLimits,
  type WorkflowOptions,
} from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { runCli } from '../../support/fixtures/run-cli.js';
import { performBulkAction } from '../../../src/tools/operations/workflows/bulk-actions.js';
import { selectWorkflows } from '../../../src/tools/operations/workflows/bulk-selection.js';
import { WorkflowOperations } from '../../../src/tools/operations/workflows/workflow-operations.js';
import { readEvents, shownChunks } from '../../support/workflow/stream-tools.js';
import { crashAll, stayDown } from '../support/events.js';
import { orders, receipts, withLetters } from '../support/shop.js';
import { ids, running, startFleet } from '../support/story.js';

type Run = (flow: ExtendedFlow) => Promise<unknown>;
const define = (name: string, run: Run, options: Partial<WorkflowOptions> = {}) =>
  defineWorkflow({ name, version: 1, input: z.unknown(), ...options, run: (flow) => run(flow) });
const order = (run: Run, options?: Partial<WorkflowOptions>) => define('order', run, options);
const start = (fleet: TestFleet, id = 'A-1') => fleet.workflows.start('order', { id, input: null });
const THREE_ATTEMPTS = { maxDeliveries: 3, backoff: fixedBackoff(seconds(10)) };

async function outcomeOf(fleet: TestFleet, id = 'A-1') {
  const record = await fleet.workflows.describe('order', id);
  return record?.result ?? record?.status;
}

/** A provider that deduplicates by key. While `losesAnswers` is set, it charges and then fails the call. */
function createBank() {
  const bank = {
    losesAnswers: true,
    payments: new Set<string>(),
    charge({ idempotencyKey }: { readonly idempotencyKey: string }) {
      bank.payments.add(idempotencyKey);
      if (bank.losesAnswers) throw new Error('connection reset');
      return idempotencyKey;
    },
    refund: (payment: unknown) => void bank.payments.delete(String(payment)),
  };
  return bank;
}

describe('a payment whose answers are lost', () => {
  it.each([
    ['twice with a compensation alone', 'fail', 2],
    ['once with a hold', 'hold', 1],
  ] as const)('in a child that a loop starts again, is charged %s', async (_, onExhausted, payments) => {
    const bank = createBank();
    const options = { redelivery: THREE_ATTEMPTS, compensate: bank.refund, onExhausted };
    const payment = define('payment', (flow) => flow.step('charge', (step) => bank.charge(step), options));
    async function retryChild(flow: ExtendedFlow) {
      for (let attempt = 1; ; attempt++) {
        try {
          return await flow.child('payment', null).then(() => 'paid');
        } catch (error) {
          const cause = error instanceof WorkflowError ? (error.cause as { code?: string }) : undefined;
          if (attempt >= 3 || cause?.code !== 'WORKFLOW_STEP_FAILED') throw error;
          await flow.sleep('back off', minutes(attempt));
        }
      }
    }
    const fleet = await startFleet(running(order(retryChild), payment));
    await start(fleet);
    await fleet.advanceBy(seconds(45));
    bank.losesAnswers = false;
    for (const { id } of await fleet.workflows.list({ status: 'stuck' })) await fleet.workflows.resume('payment', id);
    await fleet.advanceBy(minutes(3));

    expect([await outcomeOf(fleet), bank.payments.size]).toEqual(['paid', payments]);
  });

  it('keeps its key if it is held, through a crash and a resume of all workflows', async () => {
    const bank = createBank();
    const options = { redelivery: THREE_ATTEMPTS, onExhausted: 'hold' } as const;
    const fleet = await startFleet(
      running(order((flow) => flow.step('charge', (step) => bank.charge(step), options).then(() => 'paid'))),
    );
    await start(fleet);
    await fleet.advanceBy(minutes(1));
    await crashAll(fleet);
    bank.losesAnswers = false;
    const operations = new WorkflowOperations(fleet.worker(1).runtime);
    const { workflows } = await fleet.run(selectWorkflows(operations, 'resume', {}));
    await fleet.run(performBulkAction(operations, 'resume', workflows));
    await fleet.advanceBy(minutes(1));

    expect([await outcomeOf(fleet), bank.payments.size]).toEqual(['paid', 1]);
  });

  it.each([
    ['no grace period', undefined],
    ['a grace period that ends first', minutes(1)],
  ])('and which reruns, is refunded after a timeout with %s', async (_, graceMs) => {
    const bank = createBank();
    const options = { onCancel: 'rerun', onExhausted: 'hold', compensate: bank.refund } as const;
    const charge: Run = (flow) => flow.step('charge', (step) => bank.charge(step), options);
    const fleet = await startFleet(running(order(charge, { timeoutMs: seconds(30), graceMs })));
    await start(fleet);
    await fleet.advanceBy(minutes(3));
    bank.losesAnswers = false;
    await fleet.advanceBy(minutes(20));

    expect([await outcomeOf(fleet), bank.payments.size]).toEqual(['cancelled', 0]);
  });
});

it('a step that a termination interrupts can charge, although its timeline shows only its start', async () => {
  const charged: string[] = [];
  const fleet = await startFleet(({ sleep }) =>
    running(order((flow) => flow.step('charge', () => sleep(seconds(10)).then(() => charged.push(flow.id))))),
  );
  await start(fleet);
  await fleet.advanceBy(seconds(5));
  await fleet.workflows.terminate('order', 'A-1');
  await fleet.advanceBy(minutes(1));

  expect(charged).toEqual(['A-1']);
  expect(await fleet.workflows.handle('order', 'A-1').timeline()).toMatch(/"charge" +attempt 1 started\n.*terminated/);
});

it.each([
  ['before the workers start, ships only the paid order', true, ['paid']],
  ['after the workers have started, ships only the stopped orders', false, ['terminated', 'withdrawn']],
])('after a restore, repeating the calls %s', async (_, isBeforeWorkers, expected) => {
  const shipped = new Set<string>();
  async function fulfil(flow: ExtendedFlow) {
    if ((await flow.signal('paid', { timeoutMs: minutes(30) })) === undefined) return 'unpaid';
    await flow.sleep('cooling off', minutes(30));
    return flow.step('ship', () => void shipped.add(flow.id));
  }
  const checkout = order(fulfil, { triggers: [startOn(orders, { id: ({ payload }) => payload })] });
  const dir = mkdtempSync(join(tmpdir(), 'pulsework-story-'));
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
  const startOnFolder = (name: string) =>
    startFleet(running(checkout), {
      workers: 1,
      workflowStore: sqliteWorkflowStore({ path: join(dir, name, 'workflows.db') }),
    });
  mkdirSync(join(dir, 'live'));
  const live = await startOnFolder('live');
  for (const id of ['paid', 'withdrawn', 'terminated']) await start(live, id);
  for (const id of ['withdrawn', 'terminated']) await live.workflows.signal('order', id, 'paid', true);
  await live.advanceBy(minutes(1));
  cpSync(join(dir, 'live'), join(dir, 'backup'), { recursive: true });
  await live.close();

  const restored = await startOnFolder('backup');
  await restored.scale(0);
  await restored.advanceBy(hours(2));
  // This order was placed, paid and cancelled after the backup.
  await restored.publish(orders, 'later');
  const client = await restored.connectClient([checkout]);
  if (!isBeforeWorkers) await restored.scale(3).then(() => restored.advanceBy(minutes(2)));
  const payment = client.signal('order', 'paid', 'paid', true);
  await (isBeforeWorkers ? payment : expect(payment).rejects.toMatchObject({ code: 'ILLEGAL_STATE' }));
  await client.signal('order', 'later', 'paid', true);
  for (const id of ['withdrawn', 'later']) await client.cancel('order', id);
  await client.terminate('order', 'terminated');
  await restored.scale(3);
  await restored.advanceBy(minutes(35));

  expect([...shipped].toSorted()).toEqual(expected);
});

describe('a payment that is dead-lettered in a long rollback, and redriven during a pause', () => {
  const payments = topic('payments', { payload: z.string() });
  const timeoutMs = minutes(20);
  const paidAs = (signal: string) => signalOn(payments, { signal, id: ({ payload }) => payload });
  const answer = resolveOn(payments, { callback: 'payment', key: ({ payload }) => payload });
  const callback = async (flow: ExtendedFlow, options: object) =>
    (await flow.callback('payment', { key: flow.id, ...options })).result;

  async function rollBackAndReturn(wait: Run, options: Partial<WorkflowOptions>) {
    // A worker forwards a message only if the newer version's trigger differs from its own.
    const oldAnswer = resolveOn(payments, { callback: 'payment', key: ({ payload }) => `old ${payload}` });
    const triggers = [options.triggers?.includes(answer) ? oldAnswer : paidAs('paid')];
    const first = order((flow) => flow.signal('paid'), { triggers });
    const second = order(async (flow) => (await wait(flow)) ?? 'timed out', { version: 2, ...options });
    const fleet = await startFleet(running(first, second), { workers: 1 });
    await start(fleet);
    await fleet.deploy(running(first));
    const properties = { receipt: 'x'.repeat(2 ** 20) };
    for (const id of ids('other', 33)) await fleet.publish(payments, id, { key: id, properties });
    await fleet.advanceBy(minutes(2));
    await fleet.publish(payments, 'A-1', { key: 'A-1' });
    await fleet.advanceBy(minutes(30));
    expect(fleet.deadLetters(payments).map(({ key }) => key)).toContain('A-1');

    await fleet.workflows.pauseType('order');
    await fleet.deploy(running(first, second));
    await fleet.advanceBy(minutes(3));
    await withLetters(fleet, (letters) => letters.redrive());
    await fleet.advanceBy(minutes(1));
    await fleet.workflows.resumeType('order');
    await fleet.advanceBy(minutes(1));
    return fleet;
  }

  const inScope: Run = (flow) => flow.scope('pay', () => flow.signal('settled'), { timeoutMs }).catch(() => undefined);
  it.each<[string, Run, Partial<WorkflowOptions>, string]>([
    [
      'answers a callback that is still open',
      (flow) => callback(flow, { timeoutMs: hours(2) }),
      { triggers: [answer] },
      'A-1',
    ],
    [
      'comes too late for a callback that is past its timeout',
      (flow) => callback(flow, { timeoutMs }),
      { triggers: [answer] },
      'timed out',
    ],
    ['reaches a wait whose scope is past its timeout', inScope, { triggers: [paidAs('settled')] }, 'A-1'],
    [
      'comes too late for a workflow that is past its timeout',
      (flow) => flow.signal('settled'),
      { triggers: [paidAs('settled')], timeoutMs },
      'cancelled',
    ],
  ])('%s', async (_, wait, options, expected) => {
    const fleet = await rollBackAndReturn(wait, options);

    expect(await outcomeOf(fleet)).toBe(expected);
  });
});

it.each(['cancel', 'terminate'] as const)('a payment event after %s() is logged as late', async (stop) => {
  const triggers = [resolveOn(receipts, { callback: 'payment', key: ({ payload }) => payload })];
  const checkout: Run = async (flow) => (await flow.callback('payment', { key: 'P-1', timeoutMs: hours(1) })).result;
  const fleet = await startFleet(running(order(checkout, { triggers })));
  await start(fleet);
  await fleet.advanceBy(minutes(1));
  await fleet.workflows[stop]('order', 'A-1');
  await fleet.restart();
  await fleet.publish(receipts, 'P-1');
  await fleet.advanceBy(minutes(2));

  expect(fleet.logs.filter(({ message }) => message.includes('had closed when its answer arrived'))).toHaveLength(1);
});

describe('a remote charge', () => {
  const charges = topic<string>('charges');
  const refunds = topic('refunds');
  const common = { subscription: 'payments', publishes: [workflowEvents('order')] };
  const keyOf = (delivery: Delivery) => remoteStep(delivery)!.idempotencyKey;

  async function openShop(options: object) {
    const payments = new Set<unknown>();
    const compensate = { topic: refunds, input: (key: unknown) => key };
    const policy = { timeoutMs: minutes(1), redelivery: THREE_ATTEMPTS, compensate, ...options };
    const fleet = await startFleet(
      running(order((flow) => flow.step('charge', { topic: charges, input: flow.id }, policy).then(() => 'paid'))),
    );
    const refund = defineHandler({
      ...common,
      name: 'refund',
      source: refunds,
      handle: (delivery) => (payments.delete(delivery.payload), stepResult(delivery, null)),
    });
    await fleet.startService({ handlers: [refund] });
    return { fleet, payments };
  }

  it('a redrive does not charge an order that a dead letter has already failed', async () => {
    const { fleet, payments } = await openShop({ timeoutMs: minutes(30) });
    let isFixed = false;
    const handle = (delivery: Delivery) =>
      isFixed ? (payments.add(keyOf(delivery)), stepResult(delivery, keyOf(delivery))) : poison('a bug');
    const service = { handlers: [defineHandler({ ...common, name: 'charge', source: charges, handle })] };
    await fleet.startService(service);
    await start(fleet);
    await fleet.advanceBy(seconds(5));
    expect(await outcomeOf(fleet)).toBe('failed');
    isFixed = true;
    await fleet.operate((config, transport) => new DeadLetters({ ...config, transport }).redrive(), service);
    await fleet.advanceBy(minutes(1));

    expect([await outcomeOf(fleet), payments.size]).toEqual(['failed', 0]);
  });

  it('a rerun is stuck while its crashed service stays down, and is refunded after a resume', async () => {
    const { fleet, payments } = await openShop({ onCancel: 'rerun' });
    const service = await fleet.startService(({ crash }) => {
      async function handle(delivery: Delivery) {
        const isFirst = payments.size === 0;
        payments.add(keyOf(delivery));
        return isFirst ? crash() : stepResult(delivery, keyOf(delivery));
      }
      return { handlers: [defineHandler({ ...common, name: 'charge', source: charges, handle })] };
    });
    await start(fleet);
    await fleet.advanceBy(seconds(5));
    await fleet.workflows.cancel('order', 'A-1');
    await fleet.advanceBy(hours(1));
    expect([await outcomeOf(fleet), payments.size]).toEqual(['stuck', 1]);
    await service.restart();
    await fleet.workflows.resume('order', 'A-1');
    await fleet.advanceBy(minutes(2));

    expect([await outcomeOf(fleet), payments.size]).toEqual(['cancelled', 0]);
  });

  describe('whose handler has effects, and replies through its outbox', () => {
    /** The set of payments stands for a table with a unique constraint on the step's key. */
    async function beginCharge(key?: typeof keyOf) {
      const { fleet, payments } = await openShop({});
      const outbox = memoryOutbox();
      const inbox = effects(charges, {
        store: outbox.effects(),
        scope: 'charges',
        ttlMs: days(30),
        key: key ?? brokerMessageKey,
      });
      const service = await fleet.startService(({ sleep }) => {
        async function handle(delivery: Delivery<string>) {
          const tx = inbox.transaction(delivery);
          await sleep(seconds(20));
          tx.onCommit(() => payments.add(keyOf(delivery)));
          outbox.add(tx, ...stepResult(delivery, keyOf(delivery)).messages);
          return success();
        }
        return {
          outbox,
          handlers: [defineHandler({ ...common, name: 'charge', source: charges, effects: inbox, handle })],
        };
      });
      await start(fleet);
      await fleet.advanceBy(seconds(5));
      return { fleet, payments, service };
    }

    it.each([
      ['is refunded after a cancellation', true, ['cancelled', 0]],
      ['is paid once', false, ['paid', 1]],
    ])('%s, although a crash of the service repeats the request', async (_, isCancelled, expected) => {
      const { fleet, payments, service } = await beginCharge();
      if (isCancelled) await fleet.workflows.cancel('order', 'A-1');
      service.crash();
      await fleet.advanceBy(seconds(90));
      await service.restart();
      await fleet.advanceBy(minutes(10));

      expect([await outcomeOf(fleet), payments.size]).toEqual(expected);
    });

    it.each([
      ['completes if the handler answers every request', undefined, 'paid'],
      ["is stuck, although it is paid, if effects skip the step's key", keyOf, 'stuck'],
    ])('in the retry of a terminated run, %s', async (_, key, expected) => {
      const { fleet, payments } = await beginCharge(key);
      await fleet.workflows.terminate('order', 'A-1');
      await fleet.advanceBy(minutes(2));
      await fleet.workflows.retry('order', 'A-1');
      await fleet.advanceBy(minutes(15));

      expect([await outcomeOf(fleet), payments.size]).toEqual([expected, 1]);
    });
  });
});

it.each([
  ['a rolling restart', (fleet: TestFleet) => fleet.restart()],
  ['a crash', crashAll],
])('an order from the outbox, whose transactional step publishes, has one receipt after %s', async (_, event) => {
  const outbox = memoryOutbox();
  const options = { effects: outbox.effects() };
  const triggers = [startOn(orders, { id: ({ payload }) => payload })];
  const fleet = await startFleet(({ sleep }) => {
    const debit: Run = (flow) =>
      flow.step('debit', ({ tx }) => (outbox.add(tx, receipts.message(flow.id)), sleep(seconds(3))), options);
    return { outbox, ...running(order(debit, { triggers })) };
  });
  for (const id of ids('order', 6)) {
    const tx = outbox.begin();
    outbox.add(tx, orders.message(id, { key: id }));
    tx.commit();
    await fleet.advanceBy(seconds(1));
  }
  await event(fleet);
  await fleet.advanceBy(minutes(3));

  const published = fleet.published(receipts).map(({ payload }) => String(payload));
  expect(published.toSorted()).toEqual(ids('order', 6));
});

describe('limits and schedules', () => {
  it('a deploy that changes the key of a limit does not count a running export under its new key', async () => {
    const begun: string[] = [];
    const release = (key: (input: unknown) => string) => {
      const limits: WorkflowLimits = { perKey: { key, concurrency: 1 } };
      const run: Run = (flow) => flow.step('open', () => begun.push(flow.id)).then(() => flow.signal('done'));
      return running(order(run, { limits }));
    };
    const fleet = await startFleet(release(String));
    await fleet.workflows.start('order', { id: 'ann', input: 'acme/ann' });
    await fleet.deploy(release((input) => String(input).split('/')[0]!));
    await fleet.advanceBy(minutes(2));
    await fleet.workflows.start('order', { id: 'bob', input: 'acme/bob' });
    await fleet.advanceBy(minutes(15));

    expect(begun).toEqual(['ann', 'bob']);
  });

  it.each(['no workers', 'a run that hangs'])("catchUp 'all' bills 120 ticks in order after %s", async (cause) => {
    const billed: number[] = [];
    async function bill(flow: ExtendedFlow) {
      await flow.step('bill', () => billed.push(scheduledTime(flow)!.getTime()));
      if (cause !== 'no workers' && flow.id.includes('T00:01:')) await flow.signal('go');
    }
    const schedule = { workflow: 'order', id: 'usage', everyMs: minutes(1), input: null } as const;
    const schedules = [{ ...schedule, catchUp: 'all', overlap: 'queue' } as const];
    const fleet = await startFleet({ workflows: { ...running(order(bill)).workflows, schedules } });
    await (cause === 'no workers' ? stayDown(fleet, minutes(120)) : fleet.advanceBy(minutes(120)));
    if (cause !== 'no workers') {
      expect(billed).toHaveLength(1);
      await fleet.restart();
      await fleet.workflows.signal('order', (await fleet.workflows.list({ name: 'order' }))[0]!.id, 'go');
    }
    await fleet.advanceBy(minutes(10));

    expect(billed.length).toBeGreaterThan(120);
    expect(billed.map((ms) => ms - billed[0]!)).toEqual(billed.map((_, index) => minutes(index)));
  });
});

describe('streams', () => {
  const streams = { tokens: z.string(), status: z.string() };

  it.each(['fails', 'is cancelled'])('the workflow code reports a step that %s, through a crash', async (end) => {
    const release = ({ sleep }: FleetProcess) =>
      defineWorkflow({
        name: 'order',
        version: 1,
        input: z.null(),
        streams,
        async run(flow) {
          try {
            await flow.step('generate', async ({ write, signal }) => {
              await write('tokens', 'It is');
              await sleep(seconds(20), signal);
              return poison('the model refused');
            });
          } catch (error) {
            flow.write('status', 'incomplete');
            throw error;
          }
        },
      });
    const fleet = await startFleet((process) => running(release(process)));
    await start(fleet);
    await fleet.advanceBy(seconds(5));
    await crashAll(fleet);
    if (end === 'is cancelled') await fleet.workflows.cancel('order', 'A-1');
    await fleet.advanceBy(minutes(2));

    const events = await readEvents(fleet.workflows.handle('order', 'A-1').stream('status'));
    expect(shownChunks(events)).toEqual(['incomplete']);
  });

  it('the children that write for an endless workflow are deleted while it runs', async () => {
    const report = defineWorkflow({
      name: 'report',
      version: 1,
      input: z.null(),
      streams,
      run: (flow) => flow.step('write', ({ write }) => write('tokens', flow.id)),
    });
    const daily = order(async (flow) => {
      await flow.child(report, null);
      await flow.sleep('night', days(1));
      return flow.continueAsNew(null);
    });
    const fleet = await startFleet({ workflows: { ...running(daily, report).workflows, retentionMs: hours(36) } });
    await start(fleet);
    await fleet.advanceBy(days(6) + hours(1));

    expect([await outcomeOf(fleet), (await fleet.workflows.list({ name: 'report' })).length]).toEqual(['running', 2]);
  });
});

describe('children', () => {
  it('a parent that is terminated with its children and retried pays each employee once', async () => {
    const paid = new Map<string, string>();
    const fleet = await startFleet(({ sleep }) => {
      const pay = define('pay', async (flow) => {
        await flow.sleep('queue', seconds({ ann: 1, bob: 50, cy: 100 }[flow.id]!));
        await flow.step('transfer', ({ idempotencyKey }) => (paid.set(idempotencyKey, flow.id), sleep(seconds(20))));
      });
      const payAll: Run = (flow) => flow.all(['ann', 'bob', 'cy'].map((id) => flow.child('pay', null, { id })));
      return running(
        order((flow) => payAll(flow).then(() => 'paid')),
        pay,
      );
    });
    await start(fleet);
    await fleet.advanceBy(minutes(1));
    await fleet.workflows.terminate('order', 'A-1', { children: true });
    await fleet.workflows.retry('order', 'A-1');
    await fleet.advanceBy(minutes(5));

    expect([await outcomeOf(fleet), [...paid.values()].toSorted()]).toEqual(['paid', ['ann', 'bob', 'cy']]);
  });

  it.each(['is deleted', 'has idReuse'])('a fork starts a child with a chosen id that %s', async (remedy) => {
    let parcels = 0;
    const options = remedy === 'has idReuse' ? ({ idReuse: 'after-end' } as const) : {};
    const ship = define('ship', (flow) => flow.step('ship', () => ++parcels), options);
    const parent = order((flow) => flow.step('quote', () => 5).then(() => flow.child(ship, null, { id: 'S-1' })));
    const fleet = await startFleet(running(parent, ship));
    await start(fleet);
    await fleet.advanceBy(minutes(1));
    if (remedy === 'is deleted') await fleet.workflows.handle('ship', 'S-1').delete();
    await fleet.workflows.handle('order', 'A-1').fork({ id: 'A-2', from: 'quote' });
    await fleet.advanceBy(minutes(1));

    expect([await outcomeOf(fleet), await outcomeOf(fleet, 'A-2')]).toEqual([1, 2]);
  });

  it('a timed child that completes before its cancellation arrives is compensated', async () => {
    const done: string[] = [];
    const review = define('review', (flow) =>
      flow.sleep('read', minutes(2)).then(() => flow.step('approve', () => done.push('approve'))),
    );
    const child: Run = (flow) => flow.child(review, null, { compensate: () => done.push('withdraw') });
    const limits = { timeoutMs: minutes(1), graceMs: minutes(1) };
    const fleet = await startFleet(
      running(
        order((flow) => flow.scope('review', () => child(flow), limits)),
        review,
      ),
    );
    await start(fleet);
    await fleet.advanceBy(seconds(10));
    // The pause stands for any delay in passing the cancellation on.
    await fleet.workflows.pause('order', 'A-1');
    await fleet.advanceBy(minutes(10));
    await fleet.workflows.unpause('order', 'A-1');
    await fleet.advanceBy(minutes(1));

    expect([await outcomeOf(fleet), done]).toEqual(['failed', ['approve', 'withdraw']]);
  });

  it('a parent still starts the old version of a child whose input has changed', async () => {
    const before = define('ship', async () => 'by post', { input: z.string() });
    const after = define('ship', async () => 'by courier', { version: 2, input: z.array(z.string()) });
    const parent = order((flow) => flow.signal('packed').then(() => flow.child('ship', flow.id)));
    const fleet = await startFleet(running(parent, before));
    await start(fleet);
    await fleet.deploy(running(parent, before, after));
    await fleet.workflows.signal('order', 'A-1', 'packed');
    await fleet.advanceBy(minutes(1));

    expect(await outcomeOf(fleet)).toBe('by post');
  });
});

describe('cleanup', () => {
  it.each([
    ['is held if the cancelled step has aborted', true, 3, 'stuck', ['cancelled', 0]],
    ['is held if the cancelled step has returned', false, 3, 'stuck', ['cancelled', 0]],
    ['outlasts the outage with 1,000 attempts', false, 1_000, 'running', ['cancelled', 0]],
  ])('a cleanup that fails for a day %s', async (_, heedsSignal, maxDeliveries, duringOutage, expected) => {
    const cloud = { servers: 0, isUp: false };
    function remove() {
      if (!cloud.isUp) throw new Error('the cloud is down');
      cloud.servers = 0;
    }
    const fleet = await startFleet(({ sleep }) =>
      running(
        order(async (flow) => {
          try {
            await flow.step('render', ({ signal }) => {
              cloud.servers = 1;
              return sleep(minutes(1), heedsSignal ? signal : undefined);
            });
          } finally {
            await flow.step('delete', remove, {
              onCancel: 'finish',
              onExhausted: 'hold',
              redelivery: { maxDeliveries },
            });
          }
        }),
      ),
    );
    await start(fleet);
    await fleet.advanceBy(seconds(5));
    await fleet.workflows.cancel('order', 'A-1');
    await fleet.advanceBy(days(1));
    await crashAll(fleet);
    expect(await outcomeOf(fleet)).toBe(duringOutage);
    cloud.isUp = true;
    if (duringOutage === 'stuck') await fleet.workflows.resume('order', 'A-1');
    await fleet.advanceBy(minutes(15));

    expect([await outcomeOf(fleet), cloud.servers]).toEqual(expected);
  });

  it('a cleanup scope publishes, waits and finishes through a forced cancellation and a crash', async () => {
    let closed = 0;
    const show = order(async (flow) => {
      async function signOff() {
        await flow.publish(receipts, flow.id);
        await flow.sleep('let viewers leave', minutes(1));
        await flow.step('close', () => ++closed);
      }
      try {
        await flow.signal('never');
      } finally {
        await flow.scope('sign off', signOff, { onCancel: 'finish' });
      }
    });
    const fleet = await startFleet(running(show));
    await start(fleet);
    for (const force of [false, true]) {
      await fleet.advanceBy(seconds(10));
      await fleet.workflows.cancel('order', 'A-1', { force });
    }
    await crashAll(fleet);
    await fleet.advanceBy(minutes(3));

    expect([await outcomeOf(fleet), fleet.published(receipts).length, closed]).toEqual(['cancelled', 1, 1]);
  });

  it('a blocked order that is cancelled is refunded, and not shipped, after the fix', async () => {
    const done: string[] = [];
    const release = (isFixed: boolean) =>
      running(
        order(async (flow) => {
          await flow.step('charge', () => done.push('charge'), { compensate: () => done.push('refund') });
          if (!isFixed) throw new TypeError('address is undefined');
          await flow.step('ship', () => done.push('ship'));
        }),
      );
    const fleet = await startFleet(release(false));
    await start(fleet);
    await fleet.advanceBy(minutes(1));
    await fleet.workflows.cancel('order', 'A-1');
    await fleet.advanceBy(hours(2));
    await fleet.deploy(release(true));
    await fleet.advanceBy(minutes(1));

    expect([await outcomeOf(fleet), done]).toEqual(['cancelled', ['charge', 'refund']]);
  });
});

it('handlersFinished() keeps the changes of slow handlers across continueAsNew and a crash', async () => {
  const account = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.number(),
    signals: { deposit: z.number() },
    async run(flow, opening) {
      let cents = opening;
      flow.onSignal('deposit', (amount) => flow.sleep('clearing', seconds(7)).then(() => void (cents += amount)));
      await flow.sleep('period', seconds(10));
      await flow.handlersFinished();
      return flow.run < 12 ? flow.continueAsNew(cents) : cents;
    },
  });
  const fleet = await startFleet(running(account));
  await fleet.workflows.start(account, { id: 'A-1', input: 0 });
  for (let count = 0; count < 10; count++) {
    await fleet.workflows.signal(account, 'A-1', 'deposit', 100);
    await fleet.advanceBy(seconds(8));
    if (count === 4) await crashAll(fleet);
  }
  await fleet.advanceBy(minutes(5));

  expect(await outcomeOf(fleet)).toBe(1_000);
});

it.each([
  ['if its subscription was kept', false, 0],
  ['and dead-letters the expired order if its subscription was deleted', true, 1],
])('a rollback that brings back a trigger charges once %s', async (_, isDeleted, letterCount) => {
  let charges = 0;
  const charge: Run = (flow) => flow.step('charge', () => ++charges);
  const release = (options: Partial<WorkflowOptions>) => ({
    workflows: { ...running(order(charge, options)).workflows, retentionMs: hours(1) },
  });
  const before = release({ triggers: [startOn(orders, { id: ({ payload }) => payload })] });
  const fleet = await startFleet(before);
  // Another service is behind, so the broker retains the order.
  fleet.broker.createSubscription('orders', 'archive');
  await fleet.publish(orders, 'A-1');
  await fleet.advanceBy(hours(3));
  await fleet.deploy(release({ version: 2 }));
  if (isDeleted) fleet.broker.deleteSubscription('orders', 'pulsework-workflow-order');
  await fleet.deploy(before);
  await fleet.advanceBy(minutes(1));

  expect([charges, fleet.deadLetters(orders).length]).toEqual([1, letterCount]);
});

it("a step that lets a publisher's error propagate uses no attempt", async () => {
  const publish = (): Promise<unknown> => fleet.worker(1).runtime.publisher(receipts).publish('A-1');
  const send: Run = (flow) => flow.step('send', () => publish().then(() => 'sent'), { redelivery: THREE_ATTEMPTS });
  const fleet = await startFleet(running(order(send)), { workers: 1 });
  const fault = fleet.broker.inject({ topics: ['receipts'], failPublish: { stored: false } });
  await start(fleet);
  await fleet.advanceBy(minutes(30));
  fault.end();
  await fleet.advanceBy(minutes(11));

  expect(await outcomeOf(fleet)).toBe('sent');
});

it('a start that is repeated with its eventId in a store outage begins no second run', async () => {
  let syncs = 0;
  const sync = order((flow) => flow.step('sync', () => ++syncs), { idReuse: 'after-end' });
  const fleet = await startFleet(running(sync));
  const client = await fleet.connectClient([sync]);
  const request = (eventId: string) => client.start(sync, { id: 'A-1', input: null, eventId });
  for (const eventId of ['first', 'second']) await request(eventId).then(() => fleet.advanceBy(minutes(1)));
  const endOutage = fleet.isolateDatabase();
  await request('first');
  await fleet.advanceBy(minutes(5)).then(endOutage);
  await fleet.advanceBy(minutes(2));

  expect(syncs).toBe(2);
});

it('a copy of the database in its own namespace has other keys only for later ticks', async () => {
  const keysById = new Map<string, Set<string>>();
  const charge: Run = (flow) =>
    flow.step('charge', ({ idempotencyKey }) => {
      keysById.set(flow.id, new Set(keysById.get(flow.id)).add(idempotencyKey));
    });
  const renewal = order((flow) => flow.sleep('period', minutes(10)).then(() => charge(flow)));
  const dir = mkdtempSync(join(tmpdir(), 'pulsework-story-'));
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
  const startOnFolder = (name: string) =>
    startFleet(
      { ...running(renewal), namespace: `acme/${name}` },
      { workers: 1, workflowStore: sqliteWorkflowStore({ path: join(dir, name, 'workflows.db') }) },
    );
  mkdirSync(join(dir, 'live'));
  const live = await startOnFolder('live');
  await start(live);
  await live.workflows.schedules.set('order', 'usage', { everyMs: minutes(4), input: null });
  await live.advanceBy(minutes(4));
  await live.advanceBy(minutes(1));
  cpSync(join(dir, 'live'), join(dir, 'staging'), { recursive: true });
  await live.advanceBy(minutes(15));
  await live.close();
  await expect(startOnFolder('staging')).rejects.toThrow('pulsework workflows claim');
  const copy = { store: sqliteWorkflowStore({ path: join(dir, 'staging', 'workflows.db') }), definitions: [renewal] };
  const claim = await runCli(['workflows', 'claim', '--yes'], {
    config: { namespace: 'acme/staging', workflows: copy },
  });
  expect(claim.code, claim.stderr).toBe(0);
  const staging = await startOnFolder('staging');
  await staging.advanceBy(minutes(20));

  expect(await outcomeOf(staging)).toBe('completed');
  // The first tick began before the copy, and the second after it.
  expect([...keysById.values()].map(({ size }) => size)).toEqual([1, 1, 2]);
});

it('a retry is refused if a termination has interrupted the refund', async () => {
  const bank = Object.assign(createBank(), { losesAnswers: false });
  let hasStock = false;
  const fleet = await startFleet(({ sleep }) =>
    running(
      order(async (flow) => {
        await flow.step('charge', (step) => bank.charge(step), {
          compensate: (payment, { signal }) => sleep(minutes(5), signal).then(() => bank.refund(payment)),
        });
        return flow.step('ship', () => (hasStock ? 'shipped' : poison('no stock')));
      }),
    ),
  );
  await start(fleet);
  await fleet.advanceBy(minutes(1));
  await fleet.workflows.terminate('order', 'A-1');
  hasStock = true;
  await expect(fleet.workflows.retry('order', 'A-1')).rejects.toThrow('has an unfinished compensation');
  await fleet.advanceBy(minutes(10));

  expect([await outcomeOf(fleet), bank.payments.size]).toEqual(['terminated', 1]);
});
