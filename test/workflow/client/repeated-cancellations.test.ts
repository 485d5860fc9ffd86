// An `eventId` makes `cancel` safe to repeat.
import { seconds, topic } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';

const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.null(),
  idReuse: 'after-end',
  run: (flow) => flow.signal('paid'),
});

async function deploy() {
  const fleet = await startFleet(running(order), { workers: 1 });
  const api = await fleet.connectClient([order]);
  const handle = api.handle(order, 'a');
  const status = () => fleet.advanceBy(seconds(5)).then(async () => (await handle.describe())?.status);
  const statusOfNewRun = async (cancel: () => Promise<unknown>) => {
    await api.start(order, { id: 'a', input: null });
    await cancel();
    return status();
  };
  return { fleet, api, handle, status, statusOfNewRun };
}

it.each(['c-1', 'orders/c-1'])('a repeat of the event id %s by any route spares the next run', async (eventId) => {
  const { fleet, api, handle, statusOfNewRun } = await deploy();
  const event = { v: 1, id: 'a', kind: 'cancel', eventId };

  expect(await statusOfNewRun(() => api.cancel(order, 'a', { eventId }))).toBe('cancelled');
  expect(await statusOfNewRun(() => handle.cancel({ eventId }))).toBe('running');
  expect(await statusOfNewRun(() => fleet.publish(topic('pulsework-workflow-order'), event, { key: 'a' }))).toBe(
    'running',
  );
  expect(await statusOfNewRun(() => handle.cancel({ eventId: 'c-2' }))).toBe('cancelled');
});

it('a repeat spares a retry, and succeeds with requireRunning after the end', async () => {
  const { handle, status, statusOfNewRun } = await deploy();
  const cancel = () => handle.cancel({ eventId: 'c-1', requireRunning: true });
  expect(await statusOfNewRun(cancel)).toBe('cancelled');

  await cancel();
  await handle.retry();
  await cancel();

  expect(await status()).toBe('running');
});

it('a repeat of a cancellation that came before the start spares the next run', async () => {
  const { handle, statusOfNewRun } = await deploy();
  const cancel = () => handle.cancel({ eventId: 'c-1' });
  await cancel();

  expect([await statusOfNewRun(async () => {}), await statusOfNewRun(cancel)]).toEqual(['cancelled', 'running']);
});

it('a cancellation is not taken for the start that has the same event id', async () => {
  const { api, handle, status } = await deploy();
  await api.start(order, { id: 'a', input: null, eventId: 'a' });
  await handle.cancel({ eventId: 'a' });

  expect(await status()).toBe('cancelled');
});

it('every call without an event id cancels', async () => {
  const { handle, statusOfNewRun } = await deploy();
  const cancel = () => handle.cancel({ eventId: undefined });

  expect([await statusOfNewRun(cancel), await statusOfNewRun(cancel)]).toEqual(['cancelled', 'cancelled']);
});

it.each([7, ''])('a cancellation is refused if its event id is %j', async (eventId) => {
  const { handle, statusOfNewRun } = await deploy();
  const cancel = () => expect(handle.cancel({ eventId } as never)).rejects.toThrow(/"eventId" must be/);

  expect(await statusOfNewRun(cancel)).toBe('running');
});
