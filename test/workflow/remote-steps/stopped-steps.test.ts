// How long a remote step waits, and which requests it sends, for each order of receipts, expiry reports and replies.
import { fixedBackoff, minutes, topic } from 'pulsework';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import {
  RECEIPT,
  cancel,
  charges,
  ignore,
  play,
  reply,
  retry,
  terminate,
  type Agenda,
  type Code,
} from '../../support/workflow/timed-run.js';

const EXPIRED = { isExpired: true, error: { name: 'Expired', message: 'the request has expired' } };
const FAILURE = { error: { name: 'Error', message: 'declined' }, retry: true };

/** Without these options, a step with `compensate` goes on until it has a result. */
const GIVES_UP = { compensate: ignore, onCancel: 'stop', onExhausted: 'fail' };

/** Each attempt has two minutes. */
function charge(maxDeliveries: number, backoffMinutes: number, options: object = GIVES_UP): Code {
  const redelivery = { maxDeliveries, backoff: fixedBackoff(minutes(backoffMinutes)) };
  return (flow) =>
    flow.step('charge', { topic: charges, input: 'a' }, { timeoutMs: minutes(2), redelivery, ...options });
}

it('the address of a step without a compensation does not mention a receipt', async () => {
  const { at, requests } = await play(charge(3, 1, {}));
  await at(1);

  expect(requests()[0]).not.toHaveProperty('wantsReceipt');
});

describe('the renewal of an expired request', () => {
  it.each<[string, Code, number | undefined]>([
    ['is valid for all of 100 attempts', charge(100, 1, {}), minutes(100 * 2 + 99)],
    ['never expires if the step has more than 100 attempts', charge(101, 1, {}), undefined],
    ['never expires in cleanup', charge(3, 1, { onCancel: 'finish' }), undefined],
  ])('%s', async (_, run, expiresAfterMs) => {
    const { at, requests } = await play(run, { 2.5: reply(EXPIRED) });
    await at(2.6);

    expect(
      requests()
        .map((each) => each['expiresAfterMs'])
        .slice(1),
    ).toEqual([expiresAfterMs]);
  });

  it('expires if the report comes at the moment of the expiry', async () => {
    const { at, requests } = await play(charge(3, 1), { 2: reply(EXPIRED) });
    await at(2.5);

    expect(requests()[1]?.['expiresAfterMs']).toBeGreaterThan(minutes(2));
  });

  it.each<[string, Agenda, number]>([
    ['is sent once for two expired requests', { 3.2: reply(EXPIRED), 3.4: reply(EXPIRED, 1) }, 3],
    ['is not sent for a cancelled step', { 1: cancel, 2.5: reply(EXPIRED) }, 1],
    ['is not sent for the report of another run', { 3.2: reply({ ...EXPIRED, run: 77 }) }, 2],
  ])('%s', async (_, agenda, requestCount) => {
    const { at, requests } = await play(charge(3, 1), agenda);
    await at(3.6);

    expect(requests()).toHaveLength(requestCount);
  });

  it('is sent for a cancelled step that goes on because of a receipt', async () => {
    const { at, requests } = await play(charge(3, 3), { 0.5: reply(RECEIPT), 1: cancel, 7.5: reply(EXPIRED, 1) });
    await at(8);

    expect(requests()).toHaveLength(3);
  });

  it('is renewed in turn if it is reported as expired', async () => {
    const { at, requests } = await play(charge(3, 1), { 0.5: reply(EXPIRED), 1: reply(EXPIRED, 1) });
    await at(1.5);

    expect(requests().map(({ attempt }) => attempt)).toEqual([1, 2, 3]);
  });
});

it.each<[string, Code, Agenda, string, number]>([
  [
    'waits one more timeout after the last attempt of cleanup',
    charge(1, 1, { ...GIVES_UP, onCancel: 'finish' }),
    {},
    'failed in minute 4',
    1,
  ],
  [
    'waits as long as all attempts would take for a request that never expires',
    charge(3, 1),
    { 1: reply(EXPIRED), 2: cancel },
    'cancelled in minute 11',
    2,
  ],
  [
    'ends at a failure reply that comes during the backoff after a receipt',
    charge(3, 10),
    { 0.5: reply(RECEIPT), 1: cancel, 6: reply(FAILURE) },
    'cancelled in minute 6',
    1,
  ],
  [
    'sends no further request once the request with the receipt has failed',
    charge(5, 1),
    { 0.5: reply(RECEIPT), 1: cancel, 5: reply(FAILURE) },
    'cancelled in minute 8',
    2,
  ],
  [
    'goes on after a cancellation if its receipt came during the backoff',
    charge(2, 3),
    { 2.5: reply(RECEIPT), 3: cancel },
    'cancelled in minute 9',
    2,
  ],
  [
    'ignores the receipt of another run',
    charge(2, 3),
    { 0.5: reply({ ...RECEIPT, run: 77 }), 1: cancel },
    'cancelled in minute 4',
    1,
  ],
  [
    'fails although a result follows its last timeout',
    charge(1, 1),
    { 3: reply({ value: 'paid' }) },
    'failed in minute 3',
    1,
  ],
  [
    'does not count a failure reply for an attempt that has timed out',
    charge(2, 3),
    { 3: reply(FAILURE) },
    'failed in minute 9',
    2,
  ],
  [
    'does not end its attempt at a failure reply for an earlier one',
    charge(2, 3),
    { 6: reply(FAILURE) },
    'failed in minute 9',
    2,
  ],
])('a remote step with a compensation %s', async (_, run, agenda, ending, requestCount) => {
  const { endingAt, requests } = await play(run, agenda);

  expect([await endingAt(14), requests().length]).toEqual([ending, requestCount]);
});

it.each<[string, Agenda, string, number]>([
  ['holds the run after its last timeout', {}, 'stuck', 2],
  ['asks again after a cancellation, and is held without an answer', { 1: cancel }, 'stuck', 2],
  ['asks again after a cancellation and a failure reply', { 1: cancel, 1.5: reply(FAILURE) }, 'stuck', 2],
  ['ends with a result that follows its last timeout', { 8: reply({ value: 'paid' }) }, 'completed in minute 8', 2],
  ['ends at a refusal', { 0.5: cancel, 1: reply({ ...FAILURE, retry: false }) }, 'cancelled in minute 1', 1],
  ['ends with the result of its rerun', { 1: cancel, 4: reply({ value: 'paid' }, 1) }, 'cancelled in minute 4', 2],
])('a remote step with only `compensate` %s', async (_, agenda, ending, requestCount) => {
  const { endingAt, requests } = await play(charge(2, 1, { compensate: ignore }), agenda);

  expect([await endingAt(14), requests().length]).toEqual([ending, requestCount]);
});

describe('after a termination and a retry', () => {
  const both: Code = (flow) =>
    flow.all(['card', 'voucher'].map((input) => flow.step(input, { topic: charges, input })));
  const RESTART = { 1: terminate, 2: retry };

  it('each reply with an address of the terminated run reaches its own step', async () => {
    const replies = { 3: reply({ value: 'voucher used' }, 1), 4: reply({ value: 'card charged' }, 0) };
    const { describeAt } = await play(both, { ...RESTART, ...replies });

    expect((await describeAt(5))?.result).toEqual(['card charged', 'voucher used']);
  });

  it('a temporary failure with an address of the terminated run does not end the new attempt', async () => {
    const { endingAt } = await play(charge(1, 1, {}), { ...RESTART, 3: reply(FAILURE) });

    expect(await endingAt(5)).toBe('failed in minute 4');
  });

  it('a reply with the address of an unrelated run reaches no step', async () => {
    const { describeAt } = await play(both, { ...RESTART, 3: reply({ value: 'paid', run: 77 }) });

    expect((await describeAt(4))?.waits.map(({ name }) => name)).toEqual(['card', 'voucher']);
  });
});

it('the further request of a stopped step expires with the grace period', async () => {
  const spec = { run: charge(3, 1), timeoutMs: minutes(1), graceMs: minutes(4) };
  const { at, requests } = await play(spec, { 0.5: reply(RECEIPT) });
  await at(4.5);

  expect(requests().map(({ expiresAfterMs }) => expiresAfterMs)).toEqual([minutes(2), minutes(1)]);
});

it('a step with a receipt is shown as awaited after its last timeout, and a failure reply ends it without a warning', async () => {
  const played = await play(charge(1, 1), { 0.5: reply(RECEIPT) });
  expect((await played.describeAt(3))?.waits).toMatchObject([{ name: 'charge', isAwaitedForCompensation: true }]);
  await reply(FAILURE)(played);

  expect([await played.endingAt(5), played.logged('cannot compensate')]).toEqual(['failed in minute 3', []]);
});

it('the code reacts at once to a request that cannot be sent, while another step runs', async () => {
  const amounts = topic('amounts', { payload: z.number().positive() });
  const { at, notes } = await play((flow, { work }) =>
    flow.all([
      work('pack', minutes(2)),
      flow
        .step('charge', { topic: amounts, input: -1 })
        .catch(() => flow.publish('out', 'free').then(() => work('fall back'))),
    ]),
  );
  await at(1);

  expect(notes).toEqual(['fall back']);
});
