// Which old records a worker deletes when it starts, and which it must keep.
import { days, minutes, topic } from 'pulsework';
import { signalOn } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { limiterPagesOf } from '../../../src/workflow/storage/internal/record-kinds.js';
import {
  deploy,
  forever,
  ignore,
  play,
  signal,
  start,
  startWorker,
  stopWorker,
  type Action,
  type Code,
} from '../../support/workflow/timed-run.js';

const RESTART = [stopWorker, startWorker];

it.each([
  ['deleted if its type has no unfinished workflow', ignore, 0],
  ['kept while a workflow of its type may need it', start, 1],
])('an old page of a limiter is %s', async (_, begin, count) => {
  const { name, attributes } = limiterPagesOf('main');
  const leavePage: Action = ({ memory, fleet }) =>
    memory.start({ name, id: 'page' }, { version: 1, seed: 's', attributes }, fleet.clock.now() - days(2));
  const { at, memory } = await play(forever, { 0: [begin, leavePage], 1: RESTART });
  await at(2);

  expect(await memory.list({ name, limit: 10 })).toHaveLength(count);
});

it('an expired child is kept only if its own parent is still running', async () => {
  const run: Code = (flow) => flow.child('bill', null, { id: flow.id }).then(() => flow.signal('close'));
  const order =
    (id: string): Action =>
    ({ api }) =>
      api.start('main', { id, input: null });
  const closeLast: Action = ({ api }) => api.signal('main', 'c', 'close');
  const startLoose: Action = ({ api }) => api.start('bill', { id: 'loose', input: null });
  const { at, api } = await play(
    run,
    { 1: order('b'), 2: order('c'), 3: [startLoose, signal('close'), closeLast], 10: RESTART },
    { others: { bill: async () => 'paid' }, workflows: { retentionMs: minutes(5) } },
  );
  await at(11);

  expect((await api.list({ name: 'bill' })).map(({ id }) => id)).toEqual(['b']);
});

it('the trigger record of a version that was rolled back is deleted silently if it holds no message', async () => {
  const triggers = [signalOn(topic<string>('nudges'), { signal: 'go', id: ({ payload }) => payload })];
  const twoDays = 2 * 24 * 60;
  const { at, memory, fleet } = await play(
    { run: forever, version: 2, triggers },
    { 0: ignore, 1: [deploy(forever), stopWorker], [twoDays]: ignore },
  );
  const triggerRecords = async () => (await memory.list({ limit: 100 })).filter(({ name }) => name.includes('trigger'));
  expect(await triggerRecords()).toHaveLength(1);
  await fleet.scale(1);
  await at(twoDays + 1);

  expect([await triggerRecords(), fleet.logs]).toEqual([[], []]);
});
