// The checkout of docs/guides/workflows/payments.md, as it is printed, with a bank that forgets keys and loses answers.
import { days, hours, minutes, seconds } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { stayDown } from '../support/events.js';
import { ID, openShop, type Shop } from './paying-shop.js';
import { PRICE, sleep } from './unreliable-bank.js';

const PAID = { status: 'completed', balance: PRICE };
const REFUNDED = { status: 'cancelled', balance: 0 };

async function checkOutAndWait(flow: ExtendedFlow, shop: Shop) {
  await shop.checkOut(flow);
  await flow.sleep('returns', days(30));
}

describe('a payment whose result is unknown', () => {
  it.each([
    { part: 'request', faults: { requestMs: seconds(20) } },
    { part: 'answer', faults: { answerMs: seconds(20) } },
  ])('is refunded after a cancellation while its $part is on its way', async ({ faults }) => {
    const shop = await openShop({ run: checkOutAndWait });
    shop.bank.faults = faults;
    await shop.place(seconds(5));

    await shop.order().cancel();

    expect(await shop.outcome()).toEqual(REFUNDED);
    expect(shop.bank.books.payments).toHaveLength(1);
  });

  it.each([
    { isCancelled: false, heldHours: 1, expected: PAID },
    { isCancelled: true, heldHours: 1, expected: REFUNDED },
    { isCancelled: false, heldHours: 60, expected: PAID },
    { isCancelled: true, heldHours: 60, expected: REFUNDED },
  ])(
    'has the right balance after a hold of $heldHours h and a resume (cancelled: $isCancelled)',
    async ({ isCancelled, heldHours, expected }) => {
      const shop = await openShop();
      shop.bank.faults = { failsAfter: 'charge' };
      await shop.place(hours(2));
      await stayDown(shop.fleet, hours(heldHours));
      shop.bank.recover();
      if (isCancelled) await shop.order().cancel();
      expect(await shop.outcome()).toEqual({ status: 'stuck', balance: PRICE });

      await shop.order().resume();

      expect(await shop.outcome()).toEqual(expected);
    },
  );
});

describe('an order that could not ship', () => {
  async function failToShip(faults: Shop['bank']['faults'] = {}) {
    const shop = await openShop();
    shop.state.canShip = false;
    shop.bank.faults = faults;
    await shop.start();
    shop.state.canShip = true;
    return shop;
  }

  it('keeps one payment if it is terminated during its refund, and retried', async () => {
    const shop = await failToShip({ rejects: 'refund' });
    await shop.order().terminate();
    expect(await shop.outcome()).toEqual({ status: 'terminated', balance: PRICE });
    shop.bank.recover();

    await expect(shop.order().retry()).rejects.toThrow('has an unfinished compensation');
    await shop.order().retry({ from: 'charge', force: true });

    expect(await shop.outcome()).toEqual(PAID);
  });

  it('pays again if it is retried after its refund', async () => {
    const shop = await failToShip();
    expect(await shop.outcome()).toEqual({ status: 'failed', balance: 0 });

    await shop.order().retry();

    expect(await shop.outcome()).toEqual(PAID);
  });

  it('keeps one payment if a restore loses its retry, and the retry is repeated', async () => {
    const shop = await failToShip();
    await shop.backUp();
    await shop.order().retry();
    expect(await shop.outcome()).toEqual(PAID);
    await shop.restore();
    expect(await shop.outcome()).toEqual({ status: 'failed', balance: PRICE });

    await shop.order().retry();

    expect(await shop.outcome()).toEqual(PAID);
  });

  it('pays again if it is deleted and started again', async () => {
    const shop = await failToShip();

    await shop.fleet.workflows.delete('order', ID);
    await shop.start();

    expect(await shop.outcome()).toEqual(PAID);
  });

  it('is refunded once if the answer to its refund is lost for a weekend', async () => {
    const shop = await failToShip({ failsAfter: 'refund' });
    await shop.fleet.advanceBy(hours(1));
    await stayDown(shop.fleet, hours(60));
    expect(await shop.outcome()).toEqual({ status: 'stuck', balance: 0 });
    shop.bank.recover();

    await shop.order().resume();

    expect(await shop.outcome()).toEqual({ status: 'failed', balance: 0 });
  });
});

describe('an order that the backup lacks is paid once', () => {
  it.each([0, 25])('after a restore that takes %i hours', async (count) => {
    const shop = await openShop();
    await shop.place();

    await shop.restore(() => shop.fleet.advanceBy(hours(count)));

    expect(await shop.outcome()).toEqual(PAID);
  });

  it('if start() is repeated', async () => {
    const shop = await openShop();
    await shop.start();

    await shop.restore();
    await shop.start();

    expect(await shop.outcome()).toEqual(PAID);
  });

  it.each([
    { name: 'an event without a cause', hasTriggers: true, fields: {} },
    { name: 'the first event with a cause', hasTriggers: false, fields: { pulseworkCause: 'cause-1' } },
  ])('if $name started it', async ({ hasTriggers, fields }) => {
    const shop = await openShop({ hasTriggers });
    await shop.sendEvent({ kind: 'start', eventId: 'start-1', input: ID, ...fields });

    await shop.restore();

    expect(await shop.outcome()).toEqual(PAID);
  });

  it.each(['step', 'child'])('if it skips the reminder before the %s that pays', async (payer) => {
    let reminders = 0;
    const shop = await openShop({
      async run(flow, { checkOut }) {
        const decision = flow.signal('decision');
        const { winner } = await flow.race({ decision, late: flow.sleep('remind', minutes(10)) });
        if (winner === 'late') await flow.step('remind', () => void (reminders += 1));
        await decision;
        await (payer === 'step' ? checkOut(flow) : flow.child('payment', ID));
      },
    });
    await shop.place(minutes(15));
    await shop.decide();

    await shop.restore();

    expect(await shop.outcome()).toEqual(PAID);
    expect(reminders).toBe(1);
  });

  it('if its branches finish in another order', async () => {
    const shop = await openShop({
      async run(flow, { checkOut, fleet, state }) {
        const priced = flow.step('price', () => sleep(fleet.clock, seconds(2)));
        const counted = flow.step('count', () => sleep(fleet.clock, seconds(state.isRestored ? 1 : 3)));
        await flow.all([priced.then(() => checkOut(flow)), counted.then(() => flow.step('reserve', () => true))]);
      },
    });
    await shop.place();

    await shop.restore();

    expect(await shop.outcome()).toEqual(PAID);
  });

  it('if a late signal now wins, and the payment gets the key of another step', async () => {
    const shop = await openShop({
      async run(flow, { bank, checkOut }) {
        if ((await flow.signal('decision', { timeoutMs: minutes(10) })) !== undefined) return checkOut(flow);
        await flow.step('release', ({ idempotencyKey }) => bank.books.oncePerKey(idempotencyKey, () => 'released'));
        throw flow.failure('expired');
      },
    });
    await shop.place(minutes(15));
    await shop.decide();

    await shop.restore();

    expect(await shop.outcome()).toEqual(PAID);
  });
});

describe('the two cases that the guide leaves to the operator of a restore', () => {
  it('an order that is cancelled meanwhile keeps its charge until the check of cancelled orders', async () => {
    const shop = await openShop({
      async run(flow, own) {
        await flow.step('price', () => sleep(own.fleet.clock, seconds(2)));
        await checkOutAndWait(flow, own);
      },
    });
    await shop.place();
    await shop.restore(() => shop.sendEvent({ kind: 'cancel', eventId: 'cancel-1' }));
    expect(await shop.outcome()).toEqual({ status: 'cancelled', balance: PRICE });

    for (const { id } of await shop.fleet.workflows.list({ name: 'order', status: 'cancelled' })) {
      await shop.bank.payments.refundIfPaid(id);
    }

    expect(await shop.outcome()).toEqual(REFUNDED);
  });

  it('an order that a signal withdraws meanwhile completes, and keeps its charge until the check', async () => {
    const shop = await openShop({
      async run(flow, { checkOut }) {
        if ((await flow.signal('decision', { timeoutMs: seconds(30) })) === undefined) await checkOut(flow);
      },
    });
    await shop.place();
    await shop.restore(() => shop.decide());
    expect(await shop.outcome()).toEqual(PAID);

    await shop.bank.payments.refundIfPaid(ID);

    expect(await shop.outcome()).toEqual({ status: 'completed', balance: 0 });
  });

  it.each([
    { name: 'ships unpaid if it now succeeds', isCancelled: false, status: 'completed' },
    { name: 'stays refunded if it is cancelled before the workers start', isCancelled: true, status: 'cancelled' },
  ])('a refunded order $name', async ({ isCancelled, status }) => {
    const shop = await openShop();
    shop.state.canShip = false;
    await shop.place();
    shop.state.canShip = true;

    await shop.restore(async () => isCancelled && shop.cancelFromClient());

    expect(await shop.outcome()).toEqual({ status, balance: 0 });
  });

  it('a refunded order whose charge is in the backup is not refunded again by a cancellation days later', async () => {
    const shop = await openShop();
    shop.state.isCourierBusy = true;
    await shop.place();
    await shop.backUp();
    await shop.order().cancel();
    expect(await shop.outcome()).toEqual(REFUNDED);
    await stayDown(shop.fleet, days(2));

    await shop.restore(() => shop.cancelFromClient());

    expect(await shop.outcome()).toEqual(REFUNDED);
  });
});
