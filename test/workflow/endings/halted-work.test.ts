// Which pauses and holds extend a workflow's timeout of ten minutes.
import { fixedBackoff, hours, minutes, poison, topic } from 'pulsework';
import { resolveOn } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { ids } from '../../stories/support/story.js';
import {
  RECEIPT,
  cancel,
  charges,
  forever,
  ignore,
  pause,
  play,
  reply,
  resume,
  unpause,
  signal,
  start,
  startWorker,
  stopWorker,
  withhold,
  type Action,
  type Agenda,
  type Code,
} from '../../support/workflow/timed-run.js';

const timeoutMs = minutes(10);
const fail = (): never => {
  throw new Error('down');
};

describe('a pause from minute 2 to minute 8', () => {
  const PAUSE = { 2: pause, 8: unpause };
  const answers = topic('answers', { payload: z.string() });

  it.each<[string, Agenda, number]>([
    ['gets no reply', {}, 10],
    ['gets only a receipt in minute 5', { 5: reply(RECEIPT) }, 10],
    ['gets its reply in minute 5', { 5: reply({ value: 'paid' }) }, 13],
  ])('counts from when there is work to do, for a remote step that %s', async (_, agenda, minute) => {
    const run: Code = (flow) => flow.step('charge', { topic: charges, input: 'a' }).then(() => forever(flow));
    const { endingAt } = await play({ run, timeoutMs }, { ...PAUSE, ...agenda });

    expect(await endingAt(17)).toBe(`cancelled in minute ${minute}`);
  });

  it.each<[string, Agenda, number]>([
    ['from the end of a step that was running', {}, 13],
    [
      'in full if a crash has interrupted a step',
      { 1: ({ fleet }) => fleet.worker(1).crash(), 3: ({ fleet }) => fleet.restart() },
      16,
    ],
  ])('counts %s', async (_, agenda, minute) => {
    const run: Code = (flow, { work }) => work('pack', minutes(5)).then(() => forever(flow));
    const { endingAt } = await play({ run, timeoutMs }, { ...PAUSE, ...agenda });

    expect(await endingAt(17)).toBe(`cancelled in minute ${minute}`);
  });

  it('is not counted a second time during a hold', async () => {
    const run: Code = async (flow) => {
      await flow.step('charge', ({ attempt }) => attempt > 1 || fail(), {
        onExhausted: 'hold',
        redelivery: { maxDeliveries: 1 },
      });
      await forever(flow);
    };
    const { endingAt } = await play(
      { run, timeoutMs },
      { ...PAUSE, 8: (run) => Promise.resolve(unpause(run)).then(() => resume(run)) },
    );

    expect(await endingAt(20)).toBe('cancelled in minute 18');
  });

  it('counts from the answer that a topic has for a callback', async () => {
    const run: Code = async (flow) => {
      await (
        await flow.callback('approval', { key: 'k' })
      ).result;
      await forever(flow);
    };
    const triggers = [resolveOn(answers, { callback: 'approval', key: ({ key }) => key! })];
    const answer: Action = ({ fleet }) => fleet.publish(answers, 'yes', { key: 'k' });
    const { endingAt } = await play({ run, timeoutMs, triggers }, { ...PAUSE, 5: answer });

    expect(await endingAt(17)).toBe('cancelled in minute 13');
  });

  it('adds nothing for a run that is queued behind a limit', async () => {
    const takePermit: Action = ({ api }) => api.start('main', { id: 'first', input: null, timeoutMs: hours(1) });
    const spec = { run: forever, timeoutMs, limits: { concurrency: 1 } };
    const { endingAt, logged } = await play(spec, { ...PAUSE, 0: [takePermit, ({ at }) => at(0.1), start] });

    expect(await endingAt(17)).toBe('cancelled in minute 10');
    expect(logged('timed out and is cancelled')).toEqual([{ workflow: 'main', id: 'a', timeoutMs }]);
  });
});

it.each<[string, number, Agenda, number]>([
  ['moves it by the delay of cleanup after a timeout', 2, { 11: pause, 16: unpause }, 24],
  ['leaves it if work after a cancellation was due past the deadline', 11, { 1: cancel, 2: pause, 16: unpause }, 20],
])('with a grace period until minute 20, a pause %s', async (_, sleepMinutes, agenda, minute) => {
  const run: Code = async (flow) => {
    await forever(flow).catch(ignore);
    await flow.sleep('clean up', minutes(sleepMinutes)).catch(ignore);
    for (;;) await forever(flow).catch(ignore);
  };
  const { endingAt } = await play({ run, timeoutMs, graceMs: minutes(10) }, agenda);

  expect(await endingAt(27)).toBe(`cancelled in minute ${minute}`);
});

it('a query shows no timeout during a second pause, although no worker has seen the first', async () => {
  const run: Code = (flow) => {
    flow.query('isCancelled', () => flow.cancelled.aborted);
    return flow.sleep('cool off', minutes(3));
  };
  const { fleet, at } = await play({ run, timeoutMs }, { 1: withhold, 2: pause, 4: unpause, 6: pause });
  await at(13);

  expect(await fleet.workflows.query('main', 'a', 'isCancelled')).toBe(false);
});

describe('a stuck step does not hold back the timeout', () => {
  it('if it is the rerun of a cancelled step', async () => {
    const redelivery = { maxDeliveries: 2, backoff: fixedBackoff(minutes(2)) };
    const run: Code = (flow) => flow.step('charge', fail, { onCancel: 'rerun', redelivery });
    const { endingAt } = await play({ run, timeoutMs, graceMs: minutes(5) }, { 1: cancel });

    expect([await endingAt(3), await endingAt(17)]).toEqual(['stuck', 'cancelled in minute 15']);
  });

  it('if it used up its attempts after the deadline', async () => {
    const run: Code = async (flow) => {
      await flow.signal('paid');
      await flow.step('ship', fail, { onExhausted: 'hold', redelivery: { maxDeliveries: 1 } });
    };
    const { endingAt } = await play({ run, timeoutMs }, { 1: stopWorker, 5: signal('paid'), 14: startWorker });

    expect([await endingAt(15), await endingAt(20)]).toEqual(['stuck', 'cancelled in minute 18']);
  });
});

describe('a parent', () => {
  const refund: Code = async (flow) => {
    await flow.step('charge', ignore, { compensate: () => poison('no refund') });
    throw new Error('declined');
  };
  const pack: Code = (_, { work }) => work('pack', minutes(10.5));
  const others = { bill: forever, refund, pack };
  const pauseBill =
    (id: string): Action =>
    ({ api }) =>
      api.pause('bill', id);
  const startBill: Action = ({ api }) => api.start('bill', { id: 'b', input: null });

  it.each<[string, Code, Agenda]>([
    ['a child that no worker has created', (flow) => flow.child('unknown', null), {}],
    ['a child that runs a step', (flow) => flow.child('pack', null), {}],
    ['a child whose compensation is stuck', (flow) => flow.child('refund', null), {}],
    [
      'a paused workflow that is not its child',
      (flow) => flow.handle('bill', 'b').result(),
      { 0: [startBill, start], 2: pauseBill('b') },
    ],
  ])('times out on time while it awaits %s', async (_, run, agenda) => {
    const { endingAt } = await play({ run, timeoutMs }, agenda, { others });

    expect(await endingAt(11)).toBe('cancelled in minute 10');
  });

  it.each([
    ['bill-100', 'running'],
    ['bill-101', 'cancelled in minute 10'],
  ])('checks only its first 100 children: with %s paused, it is %s', async (paused, ending) => {
    const run: Code = (flow) => flow.all(ids('bill', 101).map((id) => flow.child('bill', null, { id })));
    const { endingAt } = await play({ run, timeoutMs }, { 2: pauseBill(paused) }, { others });

    expect(await endingAt(10.2)).toBe(ending);
  });
});
