// A timestamp in place of a delay, or a date from epoch seconds, blocks a run or fails an attempt.
import { days, defer, dependencyDown, hours, minutes, retryAfter, topic, type Outcome } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { charges, forever, deploy, play, reply, timedRun, type TimedRun } from '../../support/workflow/timed-run.js';

const TIMESTAMP = 'looks like a timestamp';
const SECONDS = 'looks like epoch seconds';

const mails = topic<string>('mails');
const inSeconds = (ms: number): Date => new Date(Math.floor(ms / 1_000));

type Call = (flow: ExtendedFlow, dueMs: number) => Promise<unknown>;

it.each<[string, string, Call]>([
  ['flow.sleep', 'until', (flow, dueMs) => flow.sleep('wait', dueMs)],
  ['flow.signal', 'timeoutMs', (flow, timeoutMs) => flow.signal('paid', { timeoutMs })],
  ['flow.condition', 'timeoutMs', (flow, timeoutMs) => flow.condition('paid', () => false, { timeoutMs })],
  ['flow.callback', 'timeoutMs', (flow, timeoutMs) => flow.callback('paid', { timeoutMs })],
  ['flow.collect', 'quietMs', (flow, quietMs) => flow.collect('item', { quietMs })],
  ['flow.collect', 'maxWaitMs', (flow, maxWaitMs) => flow.collect('item', { maxWaitMs })],
  ['flow.scope', 'timeoutMs', (flow, timeoutMs) => flow.scope('pay', () => forever(flow), { timeoutMs })],
  ['flow.scope', 'graceMs', (flow, graceMs) => flow.scope('pay', () => forever(flow), { timeoutMs: 10, graceMs })],
  ['flow.step', 'timeoutMs', (flow, timeoutMs) => flow.step('ship', () => 1, { timeoutMs })],
  ['flow.step', 'heartbeatTimeoutMs', (flow, ms) => flow.step('ship', () => 1, { heartbeatTimeoutMs: ms })],
  ['flow.publish', 'deliverAfterMs', (flow, deliverAfterMs) => flow.publish(mails, 'hello', { deliverAfterMs })],
])('%s blocks the run if its %s is a timestamp', async (_, parameter, call) => {
  const { describeAt } = await play((flow) => call(flow, flow.now() + hours(1)));

  expect(await describeAt(1)).toMatchObject(blockedBy(`"${parameter}" .*${TIMESTAMP}`));
});

function blockedBy(pattern: string): object {
  return { status: 'blocked', error: { message: expect.stringMatching(pattern) } };
}

it.each<[string, string, Call]>([
  ['flow.sleep', 'until', (flow, dueMs) => flow.sleep('trial', inSeconds(dueMs))],
  ['flow.publish', 'deliverAt', (flow, dueMs) => flow.publish(mails, 'hello', { deliverAt: inSeconds(dueMs) })],
])('%s blocks the run if its %s is a date from epoch seconds', async (_, parameter, call) => {
  const { describeAt } = await play((flow) => call(flow, flow.now() + days(14)));

  expect(await describeAt(1)).toMatchObject(blockedBy(`"${parameter}" .*${SECONDS}`));
});

it.each<[string, string, (dueMs: number) => Outcome]>([
  ['defer()', TIMESTAMP, (dueMs) => defer(dueMs)],
  ['retryAfter()', TIMESTAMP, (dueMs) => retryAfter(dueMs)],
  ['defer()', SECONDS, (dueMs) => defer(inSeconds(dueMs))],
])('a step whose time in %s %s uses its attempts, and then holds the run', async (_, problem, outcome) => {
  const { describeAt } = await play((flow, { clock }) => flow.step('ship', () => outcome(clock.now() + hours(1))));

  expect(await describeAt(600)).toMatchObject({ ...blockedBy(problem), status: 'stuck' });
});

it('a step in an outage probes after the default delay if "retryAfterMs" is a timestamp', async () => {
  const { describeAt } = await play((flow) => {
    const retryAfterMs = flow.now();
    return flow.step('ship', ({ attempt }) => (attempt === 1 ? dependencyDown('bank', { retryAfterMs }) : 'shipped'));
  });

  expect(await describeAt(10)).toMatchObject({ status: 'completed' });
});

it('a remote step uses its backoff if a reply has a timestamp as its delay', async () => {
  const run = await play((flow) => flow.step('charge', { topic: charges, input: 'A-1' }));
  await run.at(1);
  await reply({ error: { name: 'Error', message: 'busy' }, retry: run.fleet.clock.now() + minutes(1) })(run);
  await run.at(2);

  expect(run.requests().at(-1)).toMatchObject({ attempt: 2 });
});

it('a blocked run continues when a deploy corrects its sleep', async () => {
  const run = await play((flow) => flow.sleep('wait', flow.now() + hours(1)), {
    5: deploy((flow) => flow.sleep('wait', hours(1))),
  });

  expect(await run.describeAt(120)).toMatchObject({ status: 'completed' });
});

it('a recorded sleep replays and keeps its due time although the code passes a timestamp', async () => {
  const run = await play((flow) => flow.sleep('wait', hours(1)), {
    5: deploy((flow) => flow.sleep('wait', flow.now() + hours(1))),
  });

  expect(await run.endingAt(120)).toBe('completed in minute 60');
});

it.each<[string, number | Date]>([
  ['the epoch', new Date(0)],
  ['a date that has passed', new Date('2020-01-01')],
  ['a negative delay', -5],
  ['30 days', days(30)],
  ['50 years', days(365 * 50)],
  ['100 years', days(365 * 100)],
  ['a distant date', new Date('2099-12-31')],
])('a sleep of %s is accepted', async (_, until) => {
  const { at, fleet } = await play((flow) => flow.sleep('wait', until));
  await at(1);

  expect(fleet.logs).toEqual([]);
});

it.each<[string, (run: TimedRun, dueMs: number) => Promise<unknown>]>([
  ['start', ({ fleet }, timeoutMs) => fleet.workflows.start('main', { id: 'b', input: null, timeoutMs })],
  ['result', ({ handle }, timeoutMs) => handle.result({ timeoutMs })],
  ['query', ({ handle }, timeoutMs) => handle.query('total', undefined, { timeoutMs })],
  ['update', ({ handle }, timeoutMs) => handle.update('add', 1, { timeoutMs })],
])('%s() rejects a timestamp as its timeout', async (call, act) => {
  const run = await play({
    updates: { add: { input: z.number() } },
    run: (flow) => {
      flow.query('total', () => 0);
      flow.onUpdate('add', () => 1);
      return flow.sleep('wait', minutes(1));
    },
  });

  await expect(act(run, run.fleet.clock.now() + minutes(5))).rejects.toThrow(`${call}: "timeoutMs" is decades ahead`);
});

it('resolve() rejects a timestamp as its timeout', async () => {
  const { api, at, fleet, notes } = await play(async (flow, { note }) => {
    const { token, result } = await flow.callback('approval');
    await flow.step('ask', () => note(token));
    return result;
  });
  await at(1);

  await expect(api.resolve(String(notes[0]), true, { timeoutMs: fleet.clock.now() })).rejects.toThrow(TIMESTAMP);
});

it('start() rejects a start time from epoch seconds', async () => {
  const { api, fleet, describeAt } = await timedRun(async () => 'done');
  const startAt = inSeconds(fleet.clock.now() + days(1));

  await expect(api.start('main', { id: 'a', input: null, startAt })).rejects.toThrow(SECONDS);
  expect(await describeAt(1)).toBeUndefined();
});
