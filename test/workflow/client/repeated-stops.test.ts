// A repeated cancellation changes nothing unless it is forced, and only `unpause` ends a pause.
import { days, hours, poison, seconds, topic } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';

async function deploy() {
  const ledger: string[] = [];
  const provider = { isDown: false };
  const loan = defineWorkflow({
    name: 'loan',
    version: 1,
    input: z.string(),
    idReuse: 'after-end',
    async run(flow, customer) {
      await flow.step('deposit', () => void ledger.push(`deposit ${customer}`));
      try {
        await flow.sleep('loan', days(1));
      } finally {
        await flow.signal('returned');
        const refund = () => (provider.isDown ? poison('down') : void ledger.push(`refund ${customer}`));
        await flow.step('refund', refund);
      }
    },
  });
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    async run(flow) {
      const compensate = () => (provider.isDown ? poison('down') : void ledger.push('refund'));
      await flow.step('charge', () => void ledger.push('charge'), { compensate });
      await flow.signal('packed');
    },
  });
  const fleet = await startFleet(running(loan, order), { workers: 2 });
  const api = await fleet.connectClient([loan, order]);
  const after = async (call: Promise<unknown>): Promise<void> => {
    await call;
    await fleet.advanceBy(seconds(10));
  };
  const statusOf = async (name: string) => (await api.describe(name, 'a'))?.status;
  return { fleet, api, loan, order, ledger, provider, after, statusOf };
}

describe('a second cancellation', () => {
  it.each(['in a row', 'at once', 'as an event'])('%s lets the cleanup wait and refund', async (how) => {
    const { fleet, api, loan, ledger, after, statusOf } = await deploy();
    await after(api.start(loan, { id: 'a', input: 'ann' }));
    const event = { v: 1, id: 'a', kind: 'cancel', eventId: 'c-2' };

    if (how === 'at once') await after(Promise.all([api.cancel(loan, 'a'), api.cancel(loan, 'a')]));
    else await after(api.cancel(loan, 'a'));
    if (how === 'in a row') await after(api.handle(loan, 'a').cancel());
    if (how === 'as an event') await after(fleet.publish(topic('pulsework-workflow-loan'), event, { key: 'a' }));
    await after(api.signal('loan', 'a', 'returned'));

    expect(ledger).toEqual(['deposit ann', 'refund ann']);
    expect(await statusOf('loan')).toBe('cancelled');
  });

  it.each([undefined, 'c-1'])('with force and the event id %s rejects the wait', async (eventId) => {
    const { api, loan, ledger, after, statusOf } = await deploy();
    await after(api.start(loan, { id: 'a', input: 'ann' }));
    await after(api.cancel(loan, 'a', { eventId }));
    await after(api.cancel(loan, 'a'));

    await after(api.cancel(loan, 'a', { eventId, force: true }));

    expect(ledger).toEqual(['deposit ann']);
    expect(await statusOf('loan')).toBe('cancelled');
  });

  it('lets the cleanup finish if it belongs to a replacement, and only the last start runs', async () => {
    const { api, loan, ledger, after } = await deploy();
    await after(api.start(loan, { id: 'a', input: 'ann' }));

    for (const input of ['bob', 'cat']) await after(api.start(loan, { id: 'a', input, ifRunning: 'replace' }));
    await after(api.signal('loan', 'a', 'returned'));

    expect(ledger).toEqual(['deposit ann', 'refund ann', 'deposit cat']);
  });
});

it('a first cancellation with force lets the cleanup wait and refund', async () => {
  const { api, loan, ledger, after } = await deploy();
  await after(api.start(loan, { id: 'a', input: 'ann' }));

  await after(api.cancel(loan, 'a', { force: true }));
  await after(api.signal('loan', 'a', 'returned'));

  expect(ledger).toEqual(['deposit ann', 'refund ann']);
});

it('a cancellation after a timeout is refused, so the cleanup waits and refunds', async () => {
  const { fleet, api, loan, ledger, after } = await deploy();
  await api.start(loan, { id: 'a', input: 'ann', timeoutMs: hours(1) });
  await fleet.advanceBy(hours(1) + seconds(10));

  await expect(api.cancel(loan, 'a')).rejects.toThrow('cancel it with "force"');
  await after(api.signal('loan', 'a', 'returned'));

  expect(ledger).toEqual(['deposit ann', 'refund ann']);
});

describe('a run that is stuck at its refund', () => {
  async function stuckOrder() {
    const shop = await deploy();
    await shop.after(shop.api.start(shop.order, { id: 'a', input: null }));
    shop.provider.isDown = true;
    await shop.after(shop.api.cancel(shop.order, 'a'));
    shop.provider.isDown = false;
    return shop;
  }

  it('rejects a resume while it is paused, and stays stuck after the unpause', async () => {
    const { api, order, ledger, after, statusOf } = await stuckOrder();
    await after(api.pause(order, 'a'));

    await expect(api.resume(order, 'a')).rejects.toThrow('is paused, and a resume does not end a pause');
    await after(api.unpause(order, 'a'));
    await after(api.unpause(order, 'a'));
    expect(ledger).toEqual(['charge']);
    expect(await statusOf('order')).toBe('stuck');

    await after(api.resume(order, 'a'));
    expect(ledger).toEqual(['charge', 'refund']);
  });

  it('keeps a pause that overtakes a resume, and resumes after it', async () => {
    const { fleet, api, order, ledger, after } = await stuckOrder();
    await after(api.pause(order, 'a'));
    const checkedBeforePause = { v: 1, id: 'a', kind: 'resume', eventId: '/resume/pulsework.resume/1' };

    await after(fleet.publish(topic('pulsework-workflow-order'), checkedBeforePause, { key: 'a' }));
    expect(ledger).toEqual(['charge']);

    await after(api.unpause(order, 'a'));
    expect(ledger).toEqual(['charge', 'refund']);
  });

  it('takes the resume of an earlier release for an unpause too', async () => {
    const { fleet, api, order, ledger, after } = await stuckOrder();
    await after(api.pause(order, 'a'));
    const event = { v: 1, id: 'a', kind: 'resume', eventId: '/resume/1' };

    await after(fleet.publish(topic('pulsework-workflow-order'), event, { key: 'a' }));

    expect(ledger).toEqual(['charge', 'refund']);
  });
});
