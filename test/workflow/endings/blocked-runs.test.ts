// How a blocked run is reported, and how it ends with a grace period that is over in minute 3.
import { minutes, retryAfter } from 'pulsework';
import { describe, expect, it } from 'vitest';
import { deploy, forever, ignore, play, signal, type Code } from '../../support/workflow/timed-run.js';

const bounded = (run: Code) => ({ run, timeoutMs: minutes(2), graceMs: minutes(1) });
const bug: Code = () => Promise.reject(new TypeError('order.address is undefined'));

it('a blocked run ends without its code if it has started no step', async () => {
  const renamed = bounded((flow) => flow.signal('renamed'));
  const { endingAt, logged } = await play(bounded(forever), { 1: deploy(renamed) });

  expect(await endingAt(4)).toBe('cancelled in minute 3');
  expect(logged('its grace period is over: its compensations run')).toHaveLength(1);
});

it('a run stays blocked, with a warning, if the code does not match a step of its history', async () => {
  const after = (step: string) => bounded((flow, { work }) => work(step).then(() => forever(flow)));
  const { endingAt, logged } = await play(after('charge'), { 1: deploy(after('renamed')) });

  expect(await endingAt(4)).toBe('blocked');
  expect(logged('cannot be cancelled until its code is corrected')).toMatchObject([{ cause: 'timeout' }]);
});

describe('a blocked run finishes its compensations and ends as cancelled, although code that is deployed meanwhile', () => {
  const chargeAnd = (next: Code) =>
    bounded(async (flow, tools) => {
      await flow.step('charge', ignore, {
        compensate: (_, { attempt }) => (attempt === 1 ? retryAfter(minutes(3), 'busy') : tools.note('refund')),
      });
      return next(flow, tools);
    });

  it.each<[string, Code]>([
    ['returns', async () => 'done'],
    ['throws', () => Promise.reject(new Error('declined'))],
    ['continues as new', (flow) => flow.continueAsNew(null)],
    ['runs another step', (_, { work }) => work('ship')],
  ])('%s', async (_, next) => {
    const { endingAt, notes } = await play(chargeAnd(bug), { 4: deploy(chargeAnd(next)) });

    expect([await endingAt(7), notes]).toEqual(['cancelled in minute 6', ['refund']]);
  });
});

it('a blocked run is reported to plugins again when a deploy changes its error', async () => {
  const reports: unknown[] = [];
  const otherBug: Code = () => Promise.reject(new TypeError('order.city is undefined'));
  const continuing =
    (next: Code): Code =>
    (flow, tools) =>
      flow.run === 1 ? flow.continueAsNew(null) : next(flow, tools);
  const { at } = await play(
    continuing(bug),
    { 1: deploy(continuing(bug)), 2: deploy(continuing(otherBug)) },
    {
      plugins: [
        { name: 'pager', onWorkflowStatus: ({ status, error }) => void reports.push([status, error?.message]) },
      ],
    },
  );
  await at(3);

  expect(reports).toEqual([
    ['blocked', expect.stringContaining('order.address')],
    ['blocked', expect.stringContaining('order.city')],
  ]);
});

it('a run is shown as blocked while a step runs, starts no other step, and keeps the result for corrected code', async () => {
  const checkingWith =
    (check: Code): Code =>
    (flow, tools) =>
      flow.all([
        tools.work('pack', minutes(3)),
        flow.step('bill', ({ attempt }) => (attempt === 1 ? retryAfter(minutes(2), 'busy') : tools.note('bill'))),
        flow.sleep('check', minutes(1)).then(() => check(flow, tools)),
      ]);
  const played = await play(checkingWith(bug));
  expect([await played.endingAt(1.5), await played.endingAt(4), played.notes]).toEqual([
    'blocked',
    'blocked',
    ['pack'],
  ]);
  await played.deploy(checkingWith(async () => 'fine'));

  expect([await played.endingAt(5), played.notes]).toEqual(['completed in minute 4', ['pack', 'bill']]);
});

it('a step that has blocked its run by calling flow does not run again at the next event', async () => {
  const run: Code = (flow, { note }) => flow.step('charge', () => (note('charge'), flow.sleep('inside', 1)));
  const { endingAt, notes } = await play(run, { 1: signal('wake up') });

  expect([await endingAt(2), notes]).toEqual(['blocked', ['charge']]);
});
