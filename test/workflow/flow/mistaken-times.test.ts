// A timestamp in place of a delay, or a date from epoch seconds, causes a warning. The workflow still uses the value.
import { days, defer, dependencyDown, hours, minutes, retryAfter, topic } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { charges, forever, play, reply, timedRun, type TimedRun } from '../../support/workflow/timed-run.js';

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
  ['a step that defers', 'defer()', (flow, dueMs) => flow.step('ship', () => defer(dueMs))],
  ['a step that retries', 'retry delay', (flow, dueMs) => flow.step('ship', () => retryAfter(dueMs))],
  [
    'a step in an outage',
    'retry delay',
    (flow, retryAfterMs) => flow.step('ship', () => dependencyDown('bank', { retryAfterMs })),
  ],
])('%s warns of a timestamp as its %s', async (_, parameter, call) => {
  const { at, logged } = await play((flow) => call(flow, flow.now() + hours(1)));
  await at(1);

  expect(logged(TIMESTAMP)).toMatchObject([{ parameter }]);
});

it.each<[string, string, Call]>([
  ['flow.sleep', 'until', (flow, dueMs) => flow.sleep('trial', inSeconds(dueMs))],
  ['flow.publish', 'deliverAt', (flow, dueMs) => flow.publish(mails, 'hello', { deliverAt: inSeconds(dueMs) })],
  [
    'a step that defers',
    'defer()',
    (flow, dueMs) => flow.step('ship', ({ attempt }) => (attempt < 5 ? defer(inSeconds(dueMs)) : 'shipped')),
  ],
])('%s warns of a date from epoch seconds as its %s, and does not wait', async (_, parameter, call) => {
  const { endingAt, logged } = await play((flow) => call(flow, flow.now() + days(14)));

  expect(await endingAt(1)).toBe('completed in minute 0');
  expect(logged(SECONDS)).toMatchObject([{ parameter, value: expect.stringMatching(/^1970-01-/) }]);
});

it('a workflow warns of a timestamp as the delay in the reply of a remote step', async () => {
  const run = await play((flow) => flow.step('charge', { topic: charges, input: 'A-1' }));
  await run.at(1);
  await reply({ error: { name: 'Error', message: 'busy' }, retry: run.fleet.clock.now() + minutes(1) })(run);
  await run.at(2);

  expect(run.logged(TIMESTAMP)).toMatchObject([{ step: 'step "charge"', parameter: 'retry delay' }]);
});

it('a sleep keeps its mistaken time, and its replay does not warn again', async () => {
  const run = await play((flow) => flow.sleep('wait', flow.now() + hours(1)));
  await run.at(1);
  await run.fleet.restart();
  await run.handle.signal('wake', null);

  expect(await run.endingAt(120)).toBe('running');
  expect(run.logged(TIMESTAMP)).toMatchObject([{ workflow: 'main', id: 'a', step: 'sleep "wait"' }]);
});

it('many runs with one mistake cause one warning an hour', async () => {
  const { api, at, logged } = await timedRun((flow) => flow.sleep('wait', flow.now()));
  for (const id of ['a', 'b', 'c']) await api.start('main', { id, input: null });
  await at(61);
  await api.start('main', { id: 'd', input: null });
  await at(62);

  expect(logged(TIMESTAMP).map(({ id }) => id)).toEqual(['a', 'd']);
});

it.each<[string, number | Date]>([
  ['the epoch', new Date(0)],
  ['a date that has passed', new Date('2020-01-01')],
  ['a negative delay', -5],
  ['30 days', days(30)],
  ['50 years', days(365 * 50)],
  ['100 years', days(365 * 100)],
  ['a distant date', new Date('2099-12-31')],
])('a sleep of %s causes no warning', async (_, until) => {
  const { at, fleet } = await play((flow) => flow.sleep('wait', until));
  await at(1);

  expect(fleet.logs).toEqual([]);
});

it.each<[string, (run: TimedRun, dueMs: number) => Promise<unknown>]>([
  ['start', ({ fleet }, timeoutMs) => fleet.workflows.start('main', { id: 'b', input: null, timeoutMs })],
  ['result', ({ handle }, timeoutMs) => handle.result({ timeoutMs })],
  ['query', ({ handle }, timeoutMs) => handle.query('total', undefined, { timeoutMs })],
  ['update', ({ handle }, timeoutMs) => handle.update('add', 1, { timeoutMs })],
])('%s() warns of a timestamp as its timeout', async (call, act) => {
  const run = await play({
    updates: { add: { input: z.number() } },
    run: (flow) => {
      flow.query('total', () => 0);
      flow.onUpdate('add', () => 1);
      return flow.sleep('wait', minutes(1));
    },
  });
  await run.fleet.run(act(run, run.fleet.clock.now() + minutes(5)));

  expect(run.logged(TIMESTAMP)).toMatchObject([{ workflow: 'main', call, parameter: 'timeoutMs' }]);
});

it('resolve() warns of a timestamp as its timeout', async () => {
  const { api, at, fleet, notes, logged } = await play(async (flow, { note }) => {
    const { token, result } = await flow.callback('approval');
    await flow.step('ask', () => note(token));
    return result;
  });
  await at(1);
  await fleet.run(api.resolve(String(notes[0]), true, { timeoutMs: fleet.clock.now() }));

  expect(logged(TIMESTAMP)).toMatchObject([{ call: 'resolve', parameter: 'timeoutMs' }]);
});

it('start() warns of a start time from epoch seconds, and starts the run at once', async () => {
  const { api, fleet, endingAt, logged } = await timedRun(async () => 'done');
  await api.start('main', { id: 'a', input: null, startAt: inSeconds(fleet.clock.now() + days(1)) });

  expect(await endingAt(1)).toBe('completed in minute 0');
  expect(logged(SECONDS)).toMatchObject([{ call: 'start', parameter: 'startAt' }]);
});
