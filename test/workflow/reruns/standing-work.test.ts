// The refusals of a retry, the options that they suggest, and the effect of each option.
import { hours, minutes, poison, seconds } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { Workflows, memoryWorkflowStore, type ExtendedFlow, type RetryWorkflowOptions } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { define, withCleanup } from '../../support/workflow/fleet-tools.js';
import { PayingShop } from '../../support/workflow/paying-shop.js';

type Code = (flow: ExtendedFlow, shop: PayingShop) => Promise<unknown>;

const KEEP = { keepFinished: true };

async function failedOrder(code: Code, part: Code = async () => undefined) {
  const shop = new PayingShop((ms) => new Promise((resolve) => void test.clock.setTimer(ms, resolve)));
  const test = await testWorkflow([
    define('order', (flow) => code(flow, shop)),
    define('part', (flow) => part(flow, shop)),
  ]);
  onTestFinished(() => test.close());
  await test.start('order', { id: 'A', input: null });
  await test.advanceBy(hours(3));
  /** Returns the status and the new entries of the ledger. */
  async function rerun(call: () => Promise<unknown>, id = 'A') {
    shop.ledger.length = 0;
    await call();
    await test.advanceBy(minutes(1));
    return [(await test.describe('order', id))?.status, ...shop.ledger];
  }
  const retry = (options?: RetryWorkflowOptions) => rerun(() => test.retry('order', 'A', options));
  return { test, shop, rerun, retry };
}

const packAndShip: Code = async (flow, shop) => {
  await shop.work(flow, 'quote');
  await shop.pay(flow, 'charge');
  await shop.work(flow, 'pack');
  await shop.work(flow, 'ship', { failsOn: 1 });
};

describe('finished work after a refunded step', () => {
  it('is refused, with both answers', async () => {
    const { retry } = await failedOrder(packAndShip);

    await expect(retry()).rejects.toMatchObject({
      code: 'ILLEGAL_STATE',
      message: expect.stringMatching(/may still stand: step "pack" has finished\..*"keepFinished".*"from" to "pack"/),
    });
  });

  it.each<[RetryWorkflowOptions, string[]]>([
    [KEEP, ['charge 2', 'ship 2']],
    [{ from: 'pack' }, ['charge 2', 'pack 2', 'ship 2']],
    [{ from: 'ship' }, ['charge 2', 'ship 2']],
  ])('is retried and forked with %j, which repeats the refunded step', async (options, ledger) => {
    expect(await (await failedOrder(packAndShip)).retry(options)).toEqual(['completed', ...ledger]);
    const { test, rerun } = await failedOrder(packAndShip);
    expect(await rerun(() => test.fork('order', 'A', { ...options, id: 'B' }), 'B')).toEqual(['completed', ...ledger]);
  });

  it('takes only one answer', async () => {
    const { retry } = await failedOrder(packAndShip);

    await expect(retry({ ...KEEP, from: 'pack' })).rejects.toThrow('"keepFinished" cannot be combined with "from"');
  });
});

it('a refusal lists all work, including the unlock that decides', async () => {
  const names = Array.from({ length: 30 }, (_, index) => `item ${index}`);
  const { retry } = await failedOrder(async (flow, shop) => {
    await shop.pay(flow, 'lock');
    for (const name of names) await shop.work(flow, name);
    await withCleanup(shop.work(flow, 'ship', { failsOn: 1 }), () => shop.work(flow, 'unlock'));
  });
  const list = [...names, 'unlock'].map((name) => `step "${name}" has finished`).join('; ');

  await expect(retry()).rejects.toThrow(`${list}. To do that work a second time`);
});

it('a refusal names a step by its number if its name would select another step', async () => {
  const { retry } = await failedOrder(async (flow, shop) => {
    await shop.work(flow, 'pack');
    await packAndShip(flow, shop);
  });

  await expect(retry()).rejects.toThrow('set "from" to 3 ');
});

it('keepFinished does not double the work that followed a join with the failed step', async () => {
  const { retry } = await failedOrder(async (flow, shop) => {
    const shipped = shop.work(flow, 'ship', { failsOn: 1 });
    await Promise.allSettled([shipped, shop.work(flow, 'pack', { seconds: 2 })]);
    await shop.work(flow, 'invoice');
    await shipped;
  });

  await expect(retry()).rejects.toThrow('step "invoice" has finished');
  expect(await retry(KEEP)).toEqual(['completed', 'ship 2']);
});

it('keepFinished does not keep a cleanup that followed a join with the failed step', async () => {
  const { retry } = await failedOrder(async (flow, shop) => {
    const shipped = shop.work(flow, 'ship', { failsOn: 1 });
    await Promise.allSettled([shipped, shop.work(flow, 'pack', { seconds: 2 })]);
    await shop.work(flow, 'unlock', { onCancel: 'finish' });
    await shipped;
  });

  await expect(retry(KEEP)).rejects.toThrow('step "unlock" has finished');
});

it('a retry keeps a cleanup that started before the failure and finished after it', async () => {
  const { retry } = await failedOrder((flow, shop) =>
    flow.all([shop.work(flow, 'unlock', { onCancel: 'finish', seconds: 2 }), shop.work(flow, 'ship', { failsOn: 1 })]),
  );

  expect(await retry()).toEqual(['completed', 'ship 2']);
});

it('a retry is refused if it would drop the signals that were collected after a refunded step', async () => {
  const { test, retry } = await failedOrder(async (flow, shop) => {
    await shop.pay(flow, 'charge');
    await flow.collect('item', { maxItems: 1 });
    await shop.work(flow, 'ship', { failsOn: 1 });
  });
  await test.signal('order', 'A', 'item', 'tea');
  await test.advanceBy(minutes(1));

  await expect(retry()).rejects.toThrow('"item" may belong to work that runs again');
  expect(await retry(KEEP)).toEqual(['completed', 'charge 2', 'ship 2']);
});

it('a step whose answers were lost keeps its key, and a declined step gets a new one', async () => {
  const keys: string[] = [];
  const { retry } = await failedOrder((flow) => {
    const charge = ({ idempotencyKey }: { idempotencyKey: string }) => {
      keys.push(idempotencyKey);
      if (flow.run === 1) throw new Error('socket hang up');
      return flow.run === 2 ? poison('declined') : 'paid';
    };
    return flow.step('charge', charge, { redelivery: { maxDeliveries: 1 } });
  });

  expect([await retry(), await retry()]).toEqual([['failed'], ['completed']]);
  expect(keys.map((key) => keys.indexOf(key))).toEqual([0, 0, 2]);
});

it('a retry is refused if a termination has interrupted a refund', async () => {
  const { test, retry } = await failedOrder(async (flow, shop) => {
    await flow.step('charge', () => 1, { compensate: () => Promise.reject(new Error('refunds are down')) });
    await shop.work(flow, 'ship', { failsOn: 1 });
  });
  await test.workflows.terminate('order', 'A');

  await expect(retry(KEEP)).rejects.toThrow('step "charge" has an unfinished compensation');
});

describe('standing work in a child', () => {
  const parent: Code = (flow) => flow.child('part', null, { id: 'P' });

  it('is kept by a retry of that child, after which the parent goes on', async () => {
    const { test, retry, rerun } = await failedOrder(parent, packAndShip);
    await expect(retry(KEEP)).rejects.toThrow(/step "pack" of child "part" "P" has finished.*retry that child first/);

    expect(await rerun(() => test.retry('part', 'P', KEEP))).toEqual(['failed', 'charge 2', 'ship 2']);
    expect(await retry()).toEqual(['completed']);
  });

  it('is found by the worker of a child that the client cannot read', async () => {
    const { test, shop, retry } = await failedOrder((flow) => flow.child('foreign', null));
    const definitions = [define('foreign', (flow) => packAndShip(flow, shop))];
    const store = memoryWorkflowStore();
    await Promise.all([Workflows.start({ runtime: test.runtime, store, definitions }), test.advanceBy(minutes(1))]);
    expect(shop.ledger).toContain('refund charge 1');

    expect(await retry()).toEqual(['failed']);
    expect((await test.describe('order', 'A'))?.error?.message).toContain('step "pack" has finished');
  });

  it('is assumed if the history of the child is gone', async () => {
    const { test, retry } = await failedOrder(parent, packAndShip);
    await test.workflows.delete('part', 'P');

    await expect(retry()).rejects.toThrow('child "part" "P" may have finished steps, but its history is gone');
  });
});

it('only an ended run forks, and only once without "from"', async () => {
  const { test } = await failedOrder((flow) => flow.signal('go'));
  await expect(test.fork('order', 'A', { id: 'B' })).rejects.toThrow('cancel or terminate it first');
  await test.workflows.terminate('order', 'A');

  for (const id of ['B', 'B']) await test.fork('order', 'A', { id });

  await expect(test.fork('order', 'A', { id: 'C' })).rejects.toThrow('fork "B" is running');
});

it.each([
  ['queue', true],
  ['skip', true],
  ['allow', false],
] as const)('with overlap %s, the retry of a tick beside another is refused: %s', async (overlap, isRefused) => {
  let isDown = true;
  const report = define('report', async (flow) => {
    await flow.step('load', () => (isDown ? poison('down') : 1));
    await flow.signal('approved');
  });
  await using test = await testWorkflow(report);
  await test.workflows.schedules.set(report, 'hourly', { everyMs: hours(1), input: null, overlap });
  await test.advanceBy(hours(2) + seconds(1));
  await test.workflows.schedules.pause(report, 'hourly');
  const [first, second] = (await test.workflows.list({ name: 'report', status: 'failed' })).map(({ id }) => id);
  isDown = false;
  await test.retry(report, first!);

  const refusal = await test.retry(report, second!).catch(String);

  expect(refusal).toEqual(isRefused ? expect.stringContaining(`while "${first}" is running`) : undefined);
  await test.signal(report, first!, 'approved', null);
  await test.result(report, first!);
  if (isRefused) await test.retry(report, second!);
  expect(await test.describe(report, second!)).toMatchObject({ status: 'running' });
});

it.each([
  ['its refund', false],
  ['a retry that failed before the map', true],
])('the step that records the concurrency of a map is no standing work after %s', async (_, isDeclinedOnce) => {
  const { retry } = await failedOrder(async (flow, shop) => {
    await shop.pay(flow, 'charge', { failsOn: isDeclinedOnce ? 2 : 0 });
    await flow.map('seats', ['1A', '1B'], (seat) => seat, { compensate: shop.refund });
    await shop.work(flow, 'ship', { failsOn: 1 });
  });
  if (isDeclinedOnce) expect(await retry(KEEP)).toEqual(['failed']);

  expect(await retry()).toEqual(['completed', isDeclinedOnce ? 'charge 3' : 'charge 2', 'ship 2']);
});
