// Rehearsals that have little to go on: stopped workers, other applications, and changes that leave no trace in a history.
import { days, defineHandler, idempotent, memoryIdempotencyStore, minutes, seconds, success, topic } from 'pulsework';
import { rehearse } from 'pulsework/operations';
import { type TestFleet } from 'pulsework/testing';
import { defineWorkflow, signalOn, startOn, type ExtendedFlow, type WorkflowOptions } from 'pulsework/workflow';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { expectToFailUntilAccepted, fails, passes, startFleet, verdictOf } from './verdicts.js';

const Order = z.object({ id: z.string() });
const orders = topic('orders', { payload: Order });
const handler = (settings: object = {}) =>
  defineHandler({ name: 'charge', subscription: 'billing', source: orders, handle: () => success(), ...settings });
const audit = handler({ name: 'audit', subscription: 'audit', source: 'audits' });
const store = memoryIdempotencyStore();
const guarded = (scope = 'billing/charge') => ({
  idempotent: idempotent({ key: () => 'a', store, scope, ttlMs: days(1) }),
});
const workflow = (
  options: Partial<WorkflowOptions & { name: string }>,
  run: (flow: ExtendedFlow) => unknown = (f) => f.signal('paid'),
) => defineWorkflow({ name: 'ship', version: 1, input: z.unknown(), ...options, run: async (flow) => run(flow) });

describe('triggers', () => {
  const byId = { id: ({ payload }: { payload: { id: string } }) => payload.id };
  const payments = topic('payments', { payload: Order });
  const paid = signalOn(payments, { signal: 'paid', ...byId });
  const withTriggers = (version: number, ...triggers: (typeof paid)[]) => workflow({ version, triggers });

  test.each([
    ['with status', true, 1, paid, /error: .*"ship" version 1.*"paid"/],
    ['without status', false, 1, paid, /unchecked: .*"ship" version 1.*payments/],
    ['from a later version', false, 2, paid, /unchecked: .*"ship" version 2/],
    [
      'with its own subscription',
      false,
      1,
      signalOn(payments, { signal: 'paid', subscription: 's', ...byId }),
      /"ship"/,
    ],
  ])('a trigger that is removed %s leaves a run waiting, as predicted', async (_, status, version, trigger, text) => {
    const after = { ...running(withTriggers(version)), status };
    const fleet = await startFleet({ ...running(withTriggers(version, trigger)), status });
    expect(await verdictOf(fleet, after)).toMatchObject({ ok: true });
    await fleet.workflows.start('ship', { id: 'a', input: {} });
    await expectToFailUntilAccepted(fleet, after, text);
    await fleet.deploy(after);
    await fleet.publish('payments', { id: 'a' });
    await fleet.advanceBy(minutes(1));
    expect(await fleet.workflows.describe('ship', 'a')).toMatchObject({ status: 'running' });
  });

  test.each([
    { awaited: 'paid', text: /error: 1 run of .* would keep waiting for signal "paid"/ },
    { awaited: 'packed', text: /unchecked: 1 run of .* may still need signal "paid"/ },
  ])('a removed trigger is reported with the certainty that a wait for $awaited gives', async ({ awaited, text }) => {
    const release = (...triggers: (typeof paid)[]) => ({
      ...running(workflow({ triggers }, (flow) => flow.signal(awaited))),
      status: true,
    });
    const fleet = await startFleet(release(paid), 1);
    await fleet.workflows.start('ship', { id: 'a', input: {} });
    expect(await verdictOf(fleet, release())).toMatchObject(fails(text));
  });

  test('a trigger fails a release that changes its signal but keeps its subscription', async () => {
    const fleet = await startFleet({ ...running(withTriggers(1, paid)), status: true });
    await fleet.workflows.start('ship', { id: 'a', input: {} });
    const after = running(withTriggers(1, signalOn(payments, { signal: 'settled', ...byId })));
    expect(await verdictOf(fleet, after)).toMatchObject(fails(/error: .*"paid"/));
  });

  test.each([true, false])('a trigger can be removed through a new version, with status: %s', async (status) => {
    const first = workflow({ triggers: [startOn(orders, byId), paid] });
    const second = withTriggers(2);
    const fleet = await startFleet({ ...running(first), status });
    await fleet.publish('orders', { id: 'a' });
    expect(await verdictOf(fleet, running(first, second))).toMatchObject({ ok: true });
    await fleet.deploy({ ...running(first, second), status });
    await fleet.workflows.start('ship', { id: 'b', input: {} });
    await fleet.publish('payments', { id: 'a' });
    await fleet.advanceBy(seconds(5));
    expect(await verdictOf(fleet, running(second))).toMatchObject({ ok: true });
  });
});

describe('retired patches', () => {
  const priced = (patches: WorkflowOptions['patches'], isLate = false) =>
    running(
      workflow({ patches }, async (flow) => {
        if (isLate) await flow.signal('paid');
        const price = patches?.retired || (patches && flow.patched('price')) ? 200 : 100;
        if (!isLate) await flow.signal('paid');
        return price;
      }),
    );
  const current = { current: ['price'] };
  const retired = { retired: ['price'] };

  async function fleetWithOldRun(isLate: boolean) {
    const fleet = await startFleet(priced(undefined, isLate));
    await fleet.workflows.start('ship', { id: 'old', input: {} });
    await fleet.deploy(priced(current, isLate));
    return fleet;
  }
  async function finishRun(fleet: TestFleet) {
    await fleet.workflows.start('ship', { id: 'new', input: {} });
    await fleet.workflows.signal('ship', 'new', 'paid');
    expect(await fleet.workflows.handle('ship', 'new').result()).toBe(200);
  }

  test('retiring a value patch fails while a run has passed it unpatched, even if no unfinished run shows where it is', async () => {
    const fleet = await fleetWithOldRun(false);
    expect(await verdictOf(fleet, priced(retired))).toMatchObject(fails(/unchecked: .*1 run may have passed/));
    await finishRun(fleet);
    expect(await verdictOf(fleet, priced(retired))).toMatchObject(fails(/error: .*1 run passed it unpatched/));
  });

  test('retiring a value patch passes if a finished run shows that the waiting runs have not reached it', async () => {
    const fleet = await fleetWithOldRun(true);
    await finishRun(fleet);
    expect(await verdictOf(fleet, priced(retired, true))).toMatchObject(passes());
  });
});

describe('without running workers', () => {
  test.each([
    ['removes a handler', [audit]],
    ['renames a subscription', [audit, handler({ subscription: 'billing-v2', initialPosition: 'latest' })]],
    ['renames every subscription', [handler({ subscription: 'billing-v2', initialPosition: 'latest' })]],
  ])('a release fails if it %s and leaves a backlog', async (_, handlers) => {
    const before = { handlers: [audit, handler()] };
    const fleet = await startFleet(before);
    await fleet.publish('orders', 'dead letter');
    await fleet.advanceBy(seconds(1));
    await fleet.scale(0);
    await fleet.publish('orders', { id: 'a' });
    expect(await verdictOf(fleet, before)).toMatchObject(passes(/found no running worker/));
    await expectToFailUntilAccepted(fleet, { handlers }, /unchecked: .*"billing" on .*orders has a backlog of 1/);
  });
});

describe('handlers', () => {
  test('a handler with a backlog can be removed on purpose', async () => {
    const fleet = await startFleet({ handlers: [audit, handler({ handle: () => Promise.reject(new Error('down')) })] });
    await fleet.publish('orders', { id: 'a' });
    await expectToFailUntilAccepted(fleet, { handlers: [audit] }, /error: .*would keep a backlog of 1/);
    expect(await verdictOf(fleet, { handlers: [audit] }, { accept: ['billing'] })).toMatchObject({ ok: true });
  });

  test('a handler has a warning if its idempotency scope cannot be compared', async () => {
    const fleet = await startFleet({ handlers: [handler(guarded('before'))], status: false });
    const verdict = await verdictOf(fleet, { handlers: [handler(guarded('after'))] });
    expect(verdict).toMatchObject(passes(/warning: could not compare the idempotency scope of "charge"/));
  });

  test.each([true, false])(
    'a handler with its own consumer name does not look renamed, with status: %s',
    async (status) => {
      const release = { handlers: [handler({ ...guarded(), consumer: { consumerName: 'till' } })], status };
      expect(await verdictOf(await startFleet(release), release)).toMatchObject(passes(/^(?![^]*renaming)/));
    },
  );

  test('a handler on a pattern is checked on each topic', async () => {
    const regional = (settings: object) => ({
      handlers: [handler({ source: { pattern: /orders-.+/ }, payload: Order, ...guarded('a'), ...settings })],
      status: true,
    });
    const fleet = await startFleet(regional({}));
    for (const name of ['orders-eu', 'orders-us']) await fleet.publish(name, { id: 'a' });
    await fleet.advanceBy(minutes(2));
    const verdictWith = (settings: object) => verdictOf(fleet, regional(settings));
    expect(await verdictWith({})).toMatchObject(passes());
    expect(await verdictWith({ payload: Order.extend({ vat: z.int() }) })).toMatchObject(fails(/-eu.*\n.*-us/));
    expect(await verdictWith(guarded('b'))).toMatchObject(fails(/scope from "a" to "b"/));
    expect(await verdictWith({ source: { pattern: /orders-e./ } })).toMatchObject(passes(/no handler .*orders-us/));
  });

  test('a handler on a scalable topic is checked, and found when it is removed', async () => {
    const ledger = (payload: z.ZodType) => handler({ source: topic('topic://public/default/payments', { payload }) });
    const fleet = await startFleet({ handlers: [audit, ledger(Order)], status: true });
    await fleet.publish('topic://public/default/payments', { id: 'a' });
    expect(await verdictOf(fleet, { handlers: [audit, ledger(Order)] })).toMatchObject(passes());
    expect(await verdictOf(fleet, { handlers: [audit, ledger(z.string())] })).toMatchObject(fails(/1 of 1 recent/));
    expect(await verdictOf(fleet, { handlers: [audit] })).toMatchObject(passes(/^warning: no handler .*payments.*$/));
  });
});

describe('rejected messages', () => {
  test('a rejected message does not fail a release if the running one has dead-lettered others for the same reason', async () => {
    const release = { handlers: [handler()] };
    const fleet = await startFleet(release);
    await fleet.publish('orders', { id: 1 });
    await fleet.advanceBy(seconds(1));
    await fleet.scale(0);
    await fleet.publish('orders', { id: 2 });
    expect(await verdictOf(fleet, release)).toMatchObject(passes(/warning: .*1 of 1 waiting.*running release/));
    await fleet.publish('orders', []);
    await expectToFailUntilAccepted(fleet, release, /error: .*1 of 2 waiting/);
  });

  test('a rejected message fails a release that was rolled back for that reason', async () => {
    const strict = { handlers: [handler({ source: topic('orders', { payload: Order.extend({ vat: z.int() }) }) })] };
    const fleet = await startFleet(strict);
    await fleet.publish('orders', { id: 'a' });
    await fleet.deploy({ handlers: [handler()] });
    await fleet.publish('orders', { id: 'b' });
    await fleet.advanceBy(seconds(1));
    await fleet.scale(0);
    await fleet.publish('orders', { id: 'c' });
    expect(await verdictOf(fleet, strict)).toMatchObject(fails(/error: .*1 of 1 waiting/));
  });
});

test('a small sample says that more messages wait, and "since" leaves out older acknowledged ones', async () => {
  const fleet = await startFleet({ handlers: [handler()] });
  await fleet.publish('orders', { id: 'a' });
  await fleet.advanceBy(minutes(20));
  await fleet.scale(0);
  for (const id of ['b', 'c', 'd']) await fleet.publish('orders', { id, vat: 1 });
  const strict = { handlers: [handler({ source: topic('orders', { payload: Order.extend({ vat: z.int() }) }) })] };
  const options = { sample: 2, since: new Date(fleet.clock.now() - minutes(10)) };
  expect(await verdictOf(fleet, strict, { sample: 2 })).toMatchObject(fails(/1 of 2 recent/));
  expect(await fleet.operate((config, transport) => rehearse(config, transport, options), strict)).toMatchObject({
    ok: true,
    checked: { topics: [{ waiting: 2, hasMoreWaiting: true, recent: 1 }] },
  });
});

describe('on a store with the runs of another application', () => {
  const own = running(workflow({ name: 'invoice' }));
  async function fleetWithRun(namespace?: string) {
    const fleet = await startFleet({ ...running(workflow({})), namespace });
    await fleet.workflows.start('ship', { id: 'a', input: {} });
    return fleet;
  }

  test('a first deploy to another namespace passes, and so does the next', async () => {
    const fleet = await fleetWithRun('acme/shipping');
    expect(await verdictOf(fleet, own)).toMatchObject({ ok: true });
    await fleet.startService(own);
    expect(await verdictOf(fleet, own)).toMatchObject({ ok: true });
  });

  test('a first deploy to the same namespace must be accepted, because a rename looks the same', async () => {
    await expectToFailUntilAccepted(await fleetWithRun(), own, /unchecked: .*"ship".*another application/);
  });

  test('a deploy passes while the other application is down', async () => {
    const fleet = await fleetWithRun();
    await fleet.startService(own);
    await fleet.scale(0);
    expect(await verdictOf(fleet, own)).toMatchObject(passes(/warning: .*"ship"/));
  });
});

test('a waiting signal reaches the same code as in a worker, after a race that is written with new Promise', async () => {
  const racing = (after: () => unknown) =>
    running(
      workflow({}, async (flow) => {
        await new Promise((resolve) => {
          void flow.sleep('remind', 10).then(resolve);
          void flow.signal('paid').then(resolve);
        });
        await flow.signal('paid');
        return after();
      }),
    );
  const fleet = await startFleet(racing(() => 1));
  await fleet.workflows.start('ship', { id: 'a', input: {} });
  await fleet.advanceBy(seconds(5));
  await fleet.scale(0);
  const event = { kind: 'signal', name: 'paid', eventId: 'paid' } as const;
  await fleet.operate(({ workflows }) =>
    workflows!.store.append({ name: 'ship', id: 'a' }, event, { nowMs: fleet.clock.now(), keepMs: 0 }),
  );
  const buggy = racing(() => (undefined as never as { id: string }).id);
  expect(await verdictOf(fleet, buggy)).toMatchObject(fails(/would block/));
});

test.each([
  ['shared', 'key-shared', true],
  ['key-shared', 'failover', false],
  ['failover', 'shared', false],
])('a rehearsal warns when a subscription changes from %s to %s, with status: %s', async (before, after, status) => {
  const release = (type: string) => ({ handlers: [handler({ type, ordering: 'none' })], status });
  const fleet = await startFleet(release(before));

  expect(await verdictOf(fleet, release(before))).toMatchObject(passes());
  expect(await verdictOf(fleet, release(after))).toMatchObject(
    passes(new RegExp(`^warning: subscription "billing" changes its type from ${before} to ${after}.*$`)),
  );
});
