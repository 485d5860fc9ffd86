// The operations report and handle a `cancelOn` trigger.
import { seconds } from 'pulsework';
import { cancelOn, startOn } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { runCli } from '../support/fixtures/run-cli.js';
import { startWithDashboard } from '../dashboard/charging-service.js';
import { callApi } from '../support/dashboard-api.js';
import { running } from '../stories/support/story.js';
import { Bookings, cancellations, onCancellation } from '../workflow/triggers/cancellable-booking.js';
import { texts } from './messages/messages-kit.js';
import { SIGNALS, STARTS, bill, bills, idOf, outdated, payments, waitsForever } from './messages/replay-shop.js';
import { expectToFailUntilAccepted, passes, startFleet, verdictOf } from './rehearse/verdicts.js';

describe('a rehearsal', () => {
  const booking = (options = {}) => new Bookings().define(options);
  async function shop(status = false) {
    const fleet = await startFleet({ ...running(booking()), status }, 1);
    for (const id of ['a', 'b']) await fleet.workflows.start('booking', { id, input: null });
    await fleet.advanceBy(seconds(2));
    await fleet.publish(cancellations, { bookingId: 'a' });
    await fleet.advanceBy(seconds(2));
    return fleet;
  }

  it('passes if the trigger stays', async () => {
    expect(await verdictOf(await shop(), running(booking()))).toMatchObject(passes());
  });

  it.each([
    { status: true, text: /error: 1 run of "booking" version 1 would no longer be cancelled by .*cancellations/ },
    { status: false, text: /unchecked: 1 run of "booking" version 1 .* from the removed trigger on .*cancellations/ },
  ])('fails if a version with unfinished runs loses the trigger, with status: $status', async ({ status, text }) => {
    await expectToFailUntilAccepted(await shop(status), { ...running(booking({ triggers: [] })), status }, text);
  });

  it('passes if a new version takes over the trigger', async () => {
    const release = running(booking({ triggers: [] }), booking({ version: 2, triggers: [onCancellation] }));

    expect(await verdictOf(await shop(), release)).toMatchObject({ ok: true });
  });

  it('fails if the trigger gives the same messages other ids', async () => {
    const triggers = [cancelOn(cancellations, { id: ({ payload }) => `north/${payload.bookingId}` })];

    await expectToFailUntilAccepted(
      await shop(),
      running(booking({ triggers })),
      /error: the cancel trigger of "booking".*"north\/a".*ids such as "a", so runs would miss their cancellations/,
    );
  });
});

it('explain and the dashboard name the subscription of the trigger', async () => {
  const config = running(new Bookings().define());
  const handler = 'pulsework-workflow-booking:cancellations';
  const { board } = await startWithDashboard(config);

  expect((await runCli(['explain'], { config })).stdout).toContain(handler);
  expect((await callApi(board, 'session')).body).toMatchObject({
    handlerLabels: [{ name: handler, label: 'booking, from cancellations' }],
  });
  expect((await callApi(board, 'overview')).body).toMatchObject({
    handlers: expect.arrayContaining([
      expect.objectContaining({
        workflow: { name: 'booking', role: 'trigger' },
        sources: [expect.stringMatching(/cancellations$/)],
      }),
    ]),
  });
});

describe('a replay', () => {
  const workflow = { triggers: [startOn(bills, { id: idOf }), cancelOn(payments, { id: idOf })] };
  async function cancelledRun() {
    const world = await outdated({ run: waitsForever, workflow });
    await world.publish(payments, bill('a'));
    return { ...world, run: () => world.fleet.workflows.describe('pay', 'a') };
  }

  it('names the replay that cancels the new run, if it replaces a cancelled one', async () => {
    const { replay, run } = await cancelledRun();

    expect(await replay(STARTS)).toMatchObject({
      notes: expect.arrayContaining(texts(/The new runs lack the cancellations/)),
      nextCommands: texts(/:payments --since \S+ --again --newest --replay-id fix$/),
    });
    expect(await run()).toMatchObject({ status: 'running', input: bill('a') });
    expect(await replay(SIGNALS)).toMatchObject({ selected: 1, completed: 1, nextCommands: [] });
    expect(await run()).toMatchObject({ status: 'cancelled', input: bill('a') });
  });

  it('changes nothing if its cancellation has had its effect', async () => {
    const { replay } = await cancelledRun();

    expect(await replay({ handler: SIGNALS.handler })).toMatchObject({ selected: 1, suppressed: 1, failed: 0 });
  });

  it('cancels a run that was retried since only with "again"', async () => {
    const { fleet, replay, run } = await cancelledRun();
    await fleet.workflows.retry('pay', 'a');
    await replay({ handler: SIGNALS.handler });
    expect(await run()).toMatchObject({ status: 'running' });

    expect(await replay({ handler: SIGNALS.handler, again: true })).toMatchObject({
      notes: expect.arrayContaining(texts(/also stops a run of pay that was retried/)),
    });
    expect(await run()).toMatchObject({ status: 'cancelled' });
  });
});
