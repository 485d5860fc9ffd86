// The confirmation of a counted replay, and the messages that a replay skips.
import { wire } from 'pulsework/wire';
import { expect, it } from 'vitest';
import type { ReplayJob } from '../../../src/tools/dashboard/routes/replay.js';
import { callApi } from '../../support/dashboard-api.js';
import { WAIT, chargingService, startWithDashboard } from '../charging-service.js';
import { startOrderService } from '../order-service.js';
import { switchableBroker } from '../switchable-broker.js';

async function counted() {
  const service = await startOrderService();
  await service.publish('k1');
  await service.expectState('k1', 'charge', 'acknowledged');
  await service.call('handler/pause', { handler: 'charge' });
  await service.publish('k2');
  const { id } = await service.replay({ handler: 'charge', dryRun: true });
  const confirm = async (count = id): Promise<number> =>
    (await callApi(service.board, 'replay/confirm', { id: count })).status;
  return { ...service, confirm };
}

it('a count that is confirmed twice runs once', async () => {
  const { confirm, endOfReplay, ledger } = await counted();

  expect(await confirm()).toBe(200);
  const { id } = await endOfReplay();

  expect([await confirm(), await confirm(id)]).toEqual([409, 409]);
  expect(ledger.charge).toEqual(['k1', 'k1']);
});

it('a count cannot be confirmed after another has replaced it', async () => {
  const { confirm, replay, ledger } = await counted();
  await replay({ handler: 'audit', dryRun: true });

  expect(await confirm()).toBe(409);
  expect(ledger.charge).toEqual(['k1']);
});

it('a cancellation needs no id, but must not name another replay', async () => {
  const { board, replay } = await startOrderService();
  const { id } = await replay({ handler: 'charge', dryRun: true });
  const cancel = async (body: object): Promise<number> => (await callApi(board, 'replay/cancel', body)).status;

  expect(await cancel({})).toBe(200);
  expect(await cancel({ id })).toBe(200);
  expect(await cancel({ id: 'earlier' })).toBe(409);
});

it('a count that has changed runs nothing until the new count is confirmed', async () => {
  const { confirm, call, endOfReplay, expectState, ledger } = await counted();
  await call('handler/resume', { handler: 'charge' });
  await expectState('k2', 'charge', 'acknowledged');

  await confirm();
  const recount = await endOfReplay();

  expect(recount).toMatchObject({ dryRun: true, selected: 2, canConfirm: true });
  expect(recount.notes).toContainEqual(expect.stringMatching(/^Nothing was replayed/));
  expect(ledger.charge).toEqual(['k1', 'k2']);
  await confirm(recount.id);
  expect(await endOfReplay()).toMatchObject({ dryRun: false, completed: 2 });
});

it('a count that kept an unfinished run does not replace that run after it has completed', async () => {
  const { board, open, workflows } = await startWithDashboard(chargingService().config);
  const finish = async (path: string, body: object): Promise<ReplayJob> => {
    await callApi(board, path, body);
    await expect.poll(async () => (await callApi(board, 'replay')).body, WAIT).toMatchObject({ isRunning: false });
    return (await callApi<ReplayJob>(board, 'replay')).body;
  };
  const request = { handler: 'pulsework-workflow-settle:priced', sinceMs: 1, again: true, dryRun: true };
  await open('a');
  await expect.poll(() => finish('replay', request), WAIT).toMatchObject({ selected: 1 });
  const count = await finish('replay', request);
  expect(count.workflows).toMatchObject({ runsReplaced: 0 });
  await workflows.signal('settle', 's-a', 'unplugged');
  await expect.poll(() => workflows.describe('settle', 's-a'), WAIT).toMatchObject({ status: 'completed' });

  const recount = await finish('replay/confirm', { id: count.id });

  expect(recount).toMatchObject({ dryRun: true, selected: 1, canConfirm: true, workflows: { runsReplaced: 1 } });
  expect(await workflows.describe('settle', 's-a')).toMatchObject({ status: 'completed' });
});

it('a replay on the development broker skips a dead letter, and its redrive shows as acknowledged', async () => {
  const broker = await switchableBroker();
  await broker.start();
  const service = await startOrderService(wire({ serviceUrl: broker.serviceUrl }));
  service.faults.declined.add('q1');
  await service.publish('q1');
  await service.expectState('q1', 'charge', 'dead-lettered');
  service.faults.declined.clear();

  expect(await service.replay({ handler: 'charge' })).toMatchObject({ completed: 0, skipped: 1 });
  await service.redriveCharge();

  await service.expectState('q1', 'charge', 'acknowledged');
  expect(service.ledger.charge).toEqual(['q1']);
});
